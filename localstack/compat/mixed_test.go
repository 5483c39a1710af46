//go:build compat

package compat

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/ports"
)

// Tables and schemas are used while one broker still has the last release without them, and then all go back to that.
func TestGoingBackFromNewFeatures(t *testing.T) {
	r := releases[1]
	d := newSite(t, r, false).storeData(r, false)
	port, err := ports.Take(1)
	must(t, err)
	registry := fmt.Sprintf("127.0.0.1:%d", port)
	d.upgrade(1)
	d.settings["schema.registry.listener"] = registry
	d.upgrade(0)
	delete(d.settings, "schema.registry.listener")

	file := filepath.Join(t.TempDir(), "text.avsc")
	must(t, os.WriteFile(file, []byte(`"string"`), 0o600))
	d.await(binary, "schema register forever-value "+file+" --registry http://"+registry)
	must(t, faults.Until(d.ctx, "a broker of this tree takes the setting", func() error {
		_, err := d.run(binary, "topic alter forever --config thermocline.table=text BROKERS")
		return err
	}))
	for p := range int32(partitions) {
		err := d.connect().ProduceSync(d.ctx, &kgo.Record{Topic: "forever", Partition: p, Timestamp: time.UnixMilli(-5000)}).FirstErr()
		if !errors.Is(err, kerr.InvalidTimestamp) {
			t.Errorf("partition %d: expected that a record before 1970 is refused, found %v", p, err)
		}
	}

	// Without the release's broker, this tree leads every shard.
	must(t, d.Brokers[2].Stop())
	must(t, faults.Until(d.ctx, "the offsets can be read, and the table has rows", func() error {
		offsets, err := d.run(binary, "consume __consumer_offsets --until-end --format %k BROKERS")
		_, table, _ := faults.Get(d.HTTP(0) + "/iceberg/v1/namespaces/topics/tables/forever")
		if err == nil && (!strings.Contains(offsets, "readers") || !strings.Contains(table, "total-records")) {
			err = fmt.Errorf("found the keys %q and the table %s", offsets, table)
		}
		return err
	}))
	d.install(r.binary())
	must(t, errors.Join(d.RestartBroker(2), faults.ReadyAll(d.ctx, d.Cluster)))
	d.restart(r.binary(), 0, 1)

	before := d.addedObjects()
	d.write()
	d.roll(r.binary())
	d.await(r.binary(), "scrub --verify --reclaim HTTP")
	d.await(r.binary(), "restore --dry-run --from "+d.store)
	d.compare(r.binary(), "after going back")
	if after := d.addedObjects(); len(before) < 2 || !maps.Equal(before, after) {
		t.Errorf("expected that the release leaves tables and schemas alone, found %v and then %v", before, after)
	}
}

// addedObjects returns the sizes of the objects of tables and schemas, by their paths.
func (d *data) addedObjects() map[string]int64 {
	sizes := map[string]int64{}
	root := strings.TrimPrefix(d.store, "file://")
	for _, pattern := range []string{"*/tables", "*/schemas"} {
		dirs, _ := filepath.Glob(filepath.Join(root, pattern))
		if len(dirs) != 1 {
			d.t.Fatalf("expected one %s in the bucket, found %v", pattern, dirs)
		}
		must(d.t, filepath.WalkDir(dirs[0], func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			info, err := entry.Info()
			if err == nil {
				sizes[path] = info.Size()
			}
			return err
		}))
	}
	return sizes
}
