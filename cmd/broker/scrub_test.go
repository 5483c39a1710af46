package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/console/api"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// A scrub that a broker is asked for takes what a deposed leader has left, spares what
// is needed, and names the records of an object that is gone.
func TestScrub(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 1, "tiering.delete.delay.ms", "1ms", "store.url", "file://"+t.TempDir()) // one in memory has no marker
	b := brokers[0]
	admin, err := StartAdmin("127.0.0.1:0", nil, func() error { return nil }, func() any { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close(context.Background())
	admin.Export(b)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x"), kgo.StringRecord("y")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	segment := ""
	until(t, func() error {
		for _, m := range b.observed.Tiering().Shards {
			for _, r := range m.Manifest.Segments {
				segment = format.ObjectKey(b.view.Cluster().Info.ID, r.Key)
			}
		}
		if segment == "" {
			return errors.New("nothing is in the store")
		}
		return nil
	})
	// Term 0 is below that of any leader.
	orphan := format.ObjectKey(b.view.Cluster().Info.ID, format.Name{Kind: format.KindSegment, Shard: 1, Number: 2, Random: 1}.Key())
	if err := b.uploads.Put(t.Context(), orphan, bytes.NewReader([]byte("x")), object.PutOptions{CRC32C: format.Checksum([]byte("x"))}); err != nil {
		t.Fatal(err)
	}
	scrub := func(wish string) (orphans, removed, damaged int64, text string) {
		t.Helper()
		resp, err := http.Post(admin.URL()+"/api/v1/scrub", "application/json", strings.NewReader(wish))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		var result api.ScrubResult
		if err := json.Unmarshal(body, &result); err != nil || len(result.Shards) == 0 {
			t.Fatalf("%v: %s", err, body)
		}
		for _, one := range result.Shards {
			if one.Error != "" {
				t.Fatal(one.Error)
			}
			orphans += one.Report.Orphans
			removed += one.Report.Removed
			damaged += one.Report.Damaged
		}
		return orphans, removed, damaged, string(body)
	}
	if orphans, removed, damaged, text := scrub(`{"dry_run": true}`); orphans != 1 || removed != 0 || damaged != 0 {
		t.Errorf("dry run: %s", text)
	}
	until(t, func() error { // it goes once tiering.delete.delay.ms has passed since it was seen first
		if orphans, removed, damaged, text := scrub(`{"verify": true}`); orphans != 1 || removed != 1 || damaged != 0 {
			return fmt.Errorf("scrub: %s", text)
		}
		return nil
	})
	if _, err := b.uploads.Delete(t.Context(), []string{segment}); err != nil {
		t.Fatal(err)
	}
	if _, _, damaged, text := scrub(""); damaged != 1 || !strings.Contains(text, `{"topic":"t","partition":0,"first":0,"last":1}`) {
		t.Errorf("a segment is gone: %s", text)
	}
	if _, err := b.uploads.Delete(t.Context(), []string{format.MarkerKey}); err != nil {
		t.Fatal(err)
	}
	until(t, func() error { // once a checkpoint tells what it had
		if _, _, damaged, text := scrub(`{"verify": true}`); damaged != 2 || !strings.Contains(text, format.MarkerKey) {
			return fmt.Errorf("the marker is gone: %s", text)
		}
		return nil
	})
}
