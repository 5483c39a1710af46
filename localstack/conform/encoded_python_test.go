//go:build conform

package conform

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// What produce --encode has written is read by the deserializers of confluent-kafka.
func TestConformEncodedValues(t *testing.T) {
	in, names := registryRun(t)
	if !slices.Contains(names, "confluent") {
		return
	}
	serializers, err := registryDrivers["confluent"](in)
	must(t, err)

	broker := startEncodingBroker(t)
	args := []string{filepath.Join(in.sources, "schemas", "decode.py"), broker.bootstrap, broker.registry, fmt.Sprint(recordsPerFile)}
	var files []generatedFile
	for seed := range *encodedFiles {
		f := generateFile(seed)
		broker.publish(t, f)
		files = append(files, f)
		args = append(args, f.topic)
	}

	var said strings.Builder
	python := exec.CommandContext(in.ctx, serializers.args[0], args...)
	python.Stderr = &said
	out, err := python.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &said)
	}

	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	if len(lines) != len(files)*recordsPerFile {
		t.Fatalf("expected %d records, found %d", len(files)*recordsPerFile, len(lines))
	}
	for i, f := range files {
		expectRecords(t, f, f.python, lines[i*recordsPerFile:][:recordsPerFile])
	}
	t.Logf("Python has read %d records of %d files", len(lines), len(files))
}
