package tables

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"thermocline/metadata"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object/file"
	"thermocline/wal/batch"
)

func emptyFolder(t *testing.T) *os.Root {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, root.Close()) })
	return root
}

func TestAnExportOfAFileStoreIsPlainFiles(t *testing.T) {
	store, err := file.Open(t.TempDir())
	must(t, err)
	now := time.Unix(1e9, 0)
	b := Bucket{Store: store, Cluster: "c"}

	// A deleted topic has left a table of two rows, and its successor has three.
	for _, rows := range []int{2, 3} {
		log, topic := newLog(1), newTopic(1, modeText)
		topic.ID = metadata.TopicID{byte(rows)}
		for range rows {
			records := batch.NewBuilder(batch.BuilderOptions{})
			records.Add(0, nil, []byte("v"))
			log.add(0, records.Build())
			now = now.Add(time.Second)
			settle(t, newWriter(t, store, log, &now), topic, &progress{})
		}
	}

	to := emptyFolder(t)
	v, err := b.Export(t.Context(), "t", to)
	must(t, err)

	names, err := fs.Glob(to.FS(), "data/*.parquet")
	must(t, err)
	var rows int64
	for _, name := range names {
		f, err := to.Open(name)
		must(t, err)
		info, err := f.Stat()
		must(t, err)
		data, err := parquet.OpenFile(f, info.Size())
		must(t, errors.Join(err, f.Close()))
		rows += data.NumRows()
	}
	if rows != 3 {
		t.Errorf("expected 3 rows, found %d in %v", rows, names)
	}

	hint, err := to.ReadFile(hintName)
	must(t, err)
	text, err := to.ReadFile("metadata/v" + string(hint) + ".metadata.json")
	must(t, err)
	table, err := iceberg.ParseTable(text)
	must(t, err)
	if _, err := to.Stat(table.Current().List()); err != nil || len(table.Snapshots) != 1 {
		t.Errorf("expected one snapshot with its list, found %d: %v", len(table.Snapshots), err)
	}

	// That version marks the deleted topic's table, and is the newest of both.
	deleted := metadata.TopicID{2}
	now = now.Add(time.Minute)
	prefix := b.Prefix(&metadata.Topic{Name: "t", ID: deleted})
	marked, err := b.load(t.Context(), prefix)
	must(t, err)
	must(t, newWriter(t, store, newLog(1), &now).begin(prefix, marked).commit(t.Context(), ""))

	present, err := b.Export(t.Context(), "t", emptyFolder(t))
	must(t, err)
	if _, rows, _ := present.Totals(); rows != 3 {
		t.Errorf("expected the present topic's 3 rows, found %d", rows)
	}

	older, err := b.Export(t.Context(), fmt.Sprintf("t/%x", deleted[:]), emptyFolder(t))
	must(t, err)
	if _, rows, _ := older.Totals(); rows != 2 {
		t.Errorf("expected the deleted topic's 2 rows, found %d", rows)
	}

	if _, err := b.Export(t.Context(), "other", emptyFolder(t)); !errors.Is(err, ErrNoTable) {
		t.Errorf("a topic without a table: %v", err)
	}

	_, err = store.Delete(t.Context(), []string{v.Location[len("s3://b/"):] + "/" + names[0]})
	must(t, err)
	to = emptyFolder(t)
	_, err = b.Export(t.Context(), "t", to)
	if _, hintErr := to.Stat(hintName); err == nil || hintErr == nil {
		t.Errorf("a table that lacks a file: expected an error and no hint, found %v and %v", err, hintErr)
	}
}
