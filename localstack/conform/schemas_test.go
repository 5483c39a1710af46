//go:build conform

package conform

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/cmd/cli"
	registryclient "thermocline/cmd/registry/client"
	"thermocline/localstack/faults"
	"thermocline/localstack/faults/clustertest"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
	"thermocline/metadata/schema"
)

// Pinned versions of what talks to the registry.
var (
	pythonSerializers = []string{
		"confluent-kafka[avro,json,protobuf]==" + confluent, "fastavro==1.14.0", "jsonschema==4.26.0", "protobuf==7.37.1", "googleapis-common-protos==1.76.0",
	}
	nodeSerializers = "@confluentinc/schemaregistry@1.10.1"
)

// registryDrivers go with the clients of the same names. A driver gets the registry's URLs as its argument.
// It registers schemas of all three formats with references, prints "ready", and reads a line, at which the
// first broker is being killed. Then it evolves them, and reads all with a new client. It prints each record
// that it has serialized as a sample, and ends with 0 if all was as it expects.
var registryDrivers = map[string]func(installer) (command, error){
	"franz": installGo("registry"),
	"confluent": func(in installer) (command, error) {
		dir, err := in.once("python-serializers", strings.Join(pythonSerializers, "\n"), func(dir string) error {
			if err := in.run(dir, nil, "python3", "-m", "venv", dir); err != nil {
				return err
			}
			return in.run(dir, nil, append([]string{filepath.Join(dir, "bin", "pip"), "install", "-q", "--no-compile", "--only-binary=:all:"}, pythonSerializers...)...)
		})
		return command{args: []string{filepath.Join(dir, "bin", "python"), filepath.Join(in.sources, "schemas", "serializers.py")}}, err
	},
	"kafkajs": func(in installer) (command, error) {
		dir, err := in.once("node-serializers", nodeSerializers, func(dir string) error {
			return in.run(dir, nil, "npm", "install", "--prefix", dir, "--no-audit", "--no-fund", "--ignore-scripts", nodeSerializers)
		})
		return command{args: []string{"node", filepath.Join(in.sources, "schemas", "serializers.js")}, env: []string{"NODE_PATH=" + filepath.Join(dir, "node_modules")}}, err
	},
}

// sample is a value as a client has serialized it, with its header if it has one, and what it says.
type sample struct {
	Value, Header []byte
	JSON          json.RawMessage
	// Message is set for a Protobuf message that is not the first of its file.
	Message string
}

// registryRun returns the chosen clients' names, unless this run is not about the registry.
func registryRun(t *testing.T) (in installer, names []string) {
	chosen, _, err := choose(os.Getenv("CLIENTS"))
	must(t, err)
	if os.Getenv("BOOTSTRAP") != "" || againstKafka() || len(wanted([]string{"schemas"})) == 0 {
		t.Log("the schema registry is not part of a run with BOOTSTRAP, AGAINST, or SCENARIOS without schemas")
		return in, nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	in.ctx = ctx
	in.cache, err = CacheDir()
	must(t, err)
	takeCache(t, in.cache)
	in.sources, err = filepath.Abs("clients")
	must(t, err)
	for _, c := range chosen {
		names = append(names, c.name)
	}
	return in, names
}

func TestConformRegistry(t *testing.T) {
	in, names := registryRun(t)
	if names = slices.DeleteFunc(names, func(name string) bool { return registryDrivers[name] == nil }); len(names) == 0 {
		return
	}
	commands := map[string]command{}
	for _, name := range names {
		how, err := registryDrivers[name](in)
		must(t, err)
		commands[name] = how
	}
	cluster, urls := startRegistry(t)
	var ready, done sync.WaitGroup
	killing, samples := make(chan struct{}), make([][]sample, len(names))
	for i, name := range names {
		ready.Add(1)
		done.Go(func() {
			var err error
			if samples[i], err = driveRegistry(in.ctx, commands[name], urls, sync.OnceFunc(ready.Done), killing); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	ready.Wait()
	close(killing)
	err := cluster.Brokers[0].Kill()
	done.Wait()
	must(t, err)
	must(t, faults.Restart(in.ctx, cluster, 0))
	for i, name := range names {
		if t.Logf("%s: %d records", name, len(samples[i])); len(samples[i]) < 3 {
			t.Errorf("%s has written too few records", name)
		}
		for _, url := range urls {
			checkSamples(t, in.ctx, url, samples[i])
		}
	}
}

func startRegistry(t *testing.T) (_ *processes.Cluster, urls []string) {
	o := processes.Options{Dir: t.TempDir()}
	first, err := ports.Take(3)
	must(t, err)
	o.Binary, err = faults.Build(o.Dir)
	must(t, err)
	for port := first; port < first+3; port++ {
		o.Of = append(o.Of, map[string]string{"schema.registry.listener": fmt.Sprint("127.0.0.1:", port)})
		urls = append(urls, fmt.Sprint("http://127.0.0.1:", port))
	}
	o.Settings = map[string]string{"store.url": clustertest.LocalS3}
	cluster, _ := clustertest.Start(t, 10*time.Minute, o)
	return cluster, urls
}

func driveRegistry(ctx context.Context, how command, urls []string, ready func(), killing <-chan struct{}) (samples []sample, _ error) {
	defer ready()
	cmd := exec.CommandContext(ctx, how.args[0], append(how.args[1:], strings.Join(urls, ","))...)
	var said bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), how.env...), &said
	in, _ := cmd.StdinPipe() // if either fails, so does Start or the driver
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if s := (sample{}); json.Unmarshal(lines.Bytes(), &s) == nil {
			samples = append(samples, s)
		} else if lines.Text() == "ready" {
			ready()
			<-killing
			_, _ = fmt.Fprintln(in) // Wait reports a driver that has ended
			_ = in.Close()
		}
	}
	if err := cmd.Wait(); err != nil {
		return samples, fmt.Errorf("%w\n%s", err, &said)
	}
	return samples, nil
}

// checkSamples decodes and encodes as consume and produce do, with the schemas of one broker.
func checkSamples(t *testing.T, ctx context.Context, url string, samples []sample) {
	registry, err := (&registryclient.Address{URLs: url}).Open(&cli.Cluster{})
	must(t, err)
	defer registry.Close()
	decoder := registry.Decoder(ctx)
	for _, s := range samples {
		var got, want any
		text, tag, err := decoder.Decode(s.Header, s.Value)
		if json.Unmarshal(text, &got) != nil || json.Unmarshal(s.JSON, &want) != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %x: expected %s, found %s, %v", url, s.Value, s.JSON, text, err)
			continue
		}
		parsed, err := decoder.Parsed(tag)
		must(t, err)
		encoder, err := parsed.Encoder(1, s.Message)
		must(t, err)
		encoded, err := encoder.Encode(text)
		must(t, err)
		if _, theirs, _ := schema.Split(s.Header, s.Value); !bytes.Equal(encoded[5:], theirs) && !json.Valid(theirs) {
			t.Errorf("%s: the client has written %x, and we write %x", text, theirs, encoded[5:])
		}
	}
}
