//go:build stores

package tables

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"thermocline/localstack/processes"
)

var binary string

func TestMain(m *testing.M) {
	os.Exit(processes.Main(m, &binary, "Debian: apt-get install python3-venv", "python3"))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// engines are those that ENGINES names.
var engines = strings.Split(cmp.Or(os.Getenv("ENGINES"), "duckdb,pyiceberg,clickhouse,datafusion"), ",")

var pins = []string{
	"duckdb==1.5.5", "duckdb-extension-iceberg==1.5.5", "duckdb-extension-avro==1.5.5", "duckdb-extension-httpfs==1.5.5",
	"pyiceberg==0.12.0", "pyarrow==27.0.0", "pytz", "chdb==4.5.1", "chdb-core==26.11.1", "datafusion==55.0.0",
}

// install puts the engines into the user's cache directory, and returns that.
var install = sync.OnceValues(func() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "thermocline", "engines")

	commands := [][]string{{"python3", "-m", "venv", dir}, slices.Concat([]string{dir + "/bin/pip", "install", "-q"}, pins)}
	if slices.Contains(engines, "spark") {
		commands[1] = append(commands[1], "pyspark==4.1.4", "pandas")
		for _, jar := range []string{"iceberg-spark-runtime-4.1_2.13", "iceberg-aws-bundle"} {
			commands = append(commands, []string{"mvn", "-q", "-B", "dependency:copy", "-Dartifact=org.apache.iceberg:" + jar + ":1.12.0", "-DoutputDirectory=" + dir + "/jars"})
		}
	}

	for _, c := range commands {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", c, err, out)
		}
	}
	return dir, nil
})

// job is what the scripts beside this file read.
type job struct {
	Engine, User, Password, Jars string
	// Tables are found by the Catalog, by their paths in the Store, or in the folder Exports.
	Tables                  []string
	Catalog, Store, Exports string
	// Seed is that of the generated topics, and Replayed a Parquet file of the first.
	Seed     int64
	Replayed string
}

type row = map[string]any

// python runs a script with the engines in dir, and returns what it has printed.
func python(ctx context.Context, dir, script, argument string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, dir+"/bin/python", "-B", script, argument)
	// The engines get their keys from the catalog, and must look for none elsewhere.
	cmd.Env = append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true", "SPARK_LOCAL_IP=127.0.0.1", "PYSPARK_PYTHON="+dir+"/bin/python", "TZ=UTC")
	var said strings.Builder
	cmd.Stderr = &said

	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%.30000s", script, err, said.String())
	}
	return out, nil
}

func (j job) runScript(ctx context.Context, dir, script string) ([]byte, error) {
	j.Jars = dir + "/jars"
	text, err := json.Marshal(j)
	if err != nil {
		return nil, err
	}

	out, err := python(ctx, dir, script, string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", j.Engine, err)
	}
	return out, nil
}

// run returns all rows of the tables.
func (j job) run(ctx context.Context, dir string) (tables [][]row, err error) {
	out, err := j.runScript(ctx, dir, "query_test.py")
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &tables)
	return tables, err
}
