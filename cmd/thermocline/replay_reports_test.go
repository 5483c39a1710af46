package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"thermocline/index"
	"thermocline/ingest/replay"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/object/objecttest"
	"thermocline/wal/batch"
)

// hiddenOldRecord stores 20 MiB of records from the time 100, and then one from the time 10 in a batch with a newer one.
func hiddenOldRecord(t *testing.T) (object.Store, *replay.Topic) {
	const recent = 20
	var body bytes.Buffer
	w, err := format.NewWriter(&body, format.SegmentInfo{Cluster: "c", Shard: 1, Term: 1, FirstIndex: 1, LastIndex: 1})
	if err != nil {
		t.Fatal(err)
	}

	err = w.BeginPartition(1, format.Key{}, "events")
	for offset := range int64(recent) {
		err = errors.Join(err, w.Add(batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset}).Add(100, nil, make([]byte, 1<<20)).Build()))
	}
	err = errors.Join(err, w.Add(batch.NewBuilder(batch.BuilderOptions{BaseOffset: recent}).Add(10, nil, []byte("old")).Add(100, nil, nil).Build()))
	row, finishErr := w.Finish()
	if err = errors.Join(err, finishErr); err != nil {
		t.Fatal(err)
	}

	store := memory.New(memory.Options{})
	row.ID, row.Key = 1, format.Name{Kind: format.KindSegment, Shard: 1, Term: 1, Number: 1}.Key()
	objecttest.Put(t, store, format.ObjectKey("c", row.Key), body.Bytes())

	p := index.Partition{Manifest: &format.Manifest{Shard: 1, Segments: []format.SegmentRow{row}}, Ref: 1, TieredEnd: recent + 2}
	return store, &replay.Topic{Name: "events", Cluster: "c", Partitions: []replay.Partition{{Partition: p}}}
}

// openOutput gives the replay a standard output.
func openOutput(ctx context.Context, t *testing.T, r *replaying, to io.Writer) replayOutput {
	cmd := &cobra.Command{}
	cmd.SetContext(ctx)
	cmd.SetOut(to)

	r.format, r.output = "raw", "-"
	out, _, err := r.open(cmd, false)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Scripts run with --quiet, and the note is their only sign that a record may be missing.
func TestAQuietReplayReadsAnOldRecordOrNotesIt(t *testing.T) {
	store, topic := hiddenOldRecord(t)

	for _, order := range []string{partitionOrder, timeOrder} {
		for scanToEnd, want := range map[bool]string{false: "", true: "old"} {
			r := replaying{from: "start", to: "end", isolation: readUncommitted, order: order, quiet: true, scanToEnd: scanToEnd}
			o, _, err := r.times(time.Now())
			if err != nil {
				t.Fatal(err)
			}
			o.To = 50

			var records, said bytes.Buffer
			run := replay.Several{replay.New(store, topic, o)}
			err = r.read(t.Context(), run, openOutput(t.Context(), t, &r, &records), &said)

			if noted := strings.Contains(said.String(), "add --scan-to-end"); err != nil || records.String() != want || noted == scanToEnd {
				t.Errorf("--order %s --scan-to-end=%v: expected %q, or else a note, found %q, %q and %v", order, scanToEnd, want, &records, &said, err)
			}
		}
	}
}

func TestAQuietReplayNotesThatItsOutputIsNotSorted(t *testing.T) {
	store, topic := hiddenOldRecord(t)
	r := replaying{from: "start", to: "end", isolation: readUncommitted, order: timeOrder, quiet: true}
	o, _, err := r.times(time.Now())
	if err != nil {
		t.Fatal(err)
	}

	var records, said bytes.Buffer
	run := replay.Several{replay.New(store, topic, o)}
	err = r.read(t.Context(), run, openOutput(t.Context(), t, &r, &records), &said)

	if err != nil || !strings.Contains(said.String(), "came after a later one") {
		t.Errorf("expected a note, found %q and %v", &said, err)
	}
}

// Compaction that overtakes a replay costs an unknown number of records.
func TestALossWithoutANumberOfOffsetsIsAnError(t *testing.T) {
	var said bytes.Buffer
	err := tellLost(&said, &replay.Topic{Name: "events"}, []replay.Lost{{Partition: 2, From: 7, To: 7, Err: errors.New("the reason")}})

	if want := "LOST  events/2 any offsets from 7 on: the reason\n"; err == nil || said.String() != want {
		t.Errorf("expected an error and %q, found %v and %q", want, err, &said)
	}
}

// writeOneRecord sends a record through a replay's standard output.
func writeOneRecord(ctx context.Context, t *testing.T, to io.Writer) error {
	put, end := openOutput(ctx, t, &replaying{}, to).Records()
	return errors.Join(put("events", 0, 0, &batch.Record{Value: []byte("v")}), end())
}

// The shell may have sent the output to a file.
func TestAFullStandardOutputIsAnError(t *testing.T) {
	full := errors.New("no space left on device")
	reader, pipe := io.Pipe()
	_ = reader.CloseWithError(full)

	if err := writeOneRecord(t.Context(), t, pipe); !errors.Is(err, full) {
		t.Errorf("expected the write's error, found %v", err)
	}
}

func TestASignalEndsAReplayWhoseOutputNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, pipe := io.Pipe()
		defer func() { _ = reader.Close() }()

		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()

		if err := writeOneRecord(ctx, t, pipe); !errors.Is(err, context.Canceled) {
			t.Errorf("expected the interruption, found %v", err)
		}
	})
}

func TestEachLossIsNamed(t *testing.T) {
	const losses = 100
	var lost []replay.Lost
	for partition := range int32(losses) {
		lost = append(lost, replay.Lost{Partition: partition, To: 1, Err: object.ErrNotFound})
	}

	var said strings.Builder
	if err := tellLost(&said, &replay.Topic{Name: "events"}, lost); err == nil || strings.Count(said.String(), "LOST") != losses {
		t.Errorf("expected %d losses and an error, found %v and:\n%s", losses, err, &said)
	}
}
