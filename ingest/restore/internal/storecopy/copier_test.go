package storecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/sleep"
)

// withUploads records the ages of the uploads that it is asked to abort.
type withUploads struct {
	object.Store
	ages    []time.Duration
	refusal error
}

func (s *withUploads) AbortUploads(_ context.Context, age time.Duration) (int, error) {
	s.ages = append(s.ages, age)
	return 0, s.refusal
}

func storeOf(t *testing.T, cluster string) object.Store {
	store := memory.New(memory.Options{})
	must(t, marker.New(store, metadatamemory.New(), cluster, quiet).Start(t.Context()))
	return store
}

func TestACopierAbortsOldUploadsEveryHour(t *testing.T) {
	for _, refusal := range []error{nil, object.ErrDenied} {
		synctest.Test(t, func(t *testing.T) {
			var said bytes.Buffer
			to := &withUploads{Store: memory.New(memory.Options{}), refusal: refusal}
			c := New(Options{From: storeOf(t, movedCluster), To: to, Say: func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }})

			for range 9 {
				// The source has no checkpoint yet, so no round commits, as in a copy that is full.
				if _, err := c.Round(t.Context()); errors.Is(err, object.ErrDenied) {
					t.Errorf("expected a round to go on without the right to abort, found %v", err)
				}
				sleep.For(t.Context(), 10*time.Minute)
			}

			if want := []time.Duration{24 * time.Hour, 24 * time.Hour}; !slices.Equal(to.ages, want) {
				t.Errorf("expected aborts with the ages %v, found %v", want, to.ages)
			}
			if warned := strings.Contains(said.String(), "parts of uploads"); warned != (refusal != nil) {
				t.Errorf("after the response %v the copier has said %q", refusal, &said)
			}
		})
	}
}

func TestACopierAbortsNoUploadOfAnotherCluster(t *testing.T) {
	to := &withUploads{Store: storeOf(t, "another")}

	_, err := New(Options{From: storeOf(t, movedCluster), To: to}).Round(t.Context())
	if !errors.Is(err, ErrRefused) || len(to.ages) > 0 {
		t.Errorf("expected a refusal and no abort, found %v and %v", err, to.ages)
	}
}

// The controller can write its first checkpoint before it has made the shards.
func TestACopyIsNotCalledWholeWithoutTheFirstRecords(t *testing.T) {
	ctx, from, rows := t.Context(), storeOf(t, movedCluster), metadatamemory.New()
	_, err := metadata.EnsureCluster(ctx, rows, metadata.ClusterInfo{ID: movedCluster})
	must(t, err)
	archived, err := metadata.ReadArchived(ctx, rows)
	must(t, err)

	first := &format.Cut{Cluster: movedCluster, Number: 1, UnixMilli: time.Now().UnixMilli()}
	for _, row := range archived.Rows {
		first.Rows = append(first.Rows, format.CutRow{Key: row.Key, Value: row.Value})
	}
	_, err = archive.WriteCut(ctx, from, first)
	must(t, err)

	o := Options{From: from, To: memory.New(memory.Options{})}
	_, err = New(o).Round(ctx)
	must(t, err)

	segment := format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: 2}
	body := []byte("records")
	must(t, from.Put(ctx, format.ObjectKey(movedCluster, segment.Key()), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))

	if _, err := New(o).Round(ctx); err == nil || errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "no checkpoint for its records yet") {
		t.Errorf("expected a failure that a later round overcomes, found %v", err)
	}
}
