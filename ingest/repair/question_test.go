package repair

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"thermocline/ingest/replica"
	"thermocline/wal"
	"thermocline/wal/vfs"
)

// Whole repairs are tried where there are brokers: in cmd/broker and localstack/faults.

func TestQuestionIsAsDrawn(t *testing.T) {
	q := question{kind: askPiece, shard: 1, index: 2, term: 3, file: "a"}
	const want = "8003" + "01000000" + "0200000000000000" + "0300000000000000" + "61"
	if back, ok := decodeQuestion(q.encode()); hex.EncodeToString(q.encode()) != want || !ok || back != q {
		t.Errorf("%x reads as %+v", q.encode(), back)
	}
}

// FuzzAnswer: no question gets at a file that is not one of the log's snapshots.
func FuzzAnswer(f *testing.F) {
	disk := vfs.OS(f.TempDir())
	log, _, err := wal.Open(disk, "wal", wal.Options{})
	secret := []byte("secret")
	if err := errors.Join(err, vfs.Replace(disk, "wal/a.snap", []byte("state")), vfs.Replace(disk, "wal/key", secret), vfs.Replace(disk, "b.snap", secret)); err != nil {
		f.Fatal(err)
	}
	writer := wal.NewWriter(log)
	defer writer.Close()
	r := New(Options{Log: writer, FS: disk, Dir: "wal", Replicas: replica.New(replica.Options{})})
	if got, _ := r.Answer(f.Context(), question{kind: askPiece, index: 1, file: "a.snap"}.encode()); string(got) != "\x81tate" {
		f.Errorf("a piece of a snapshot: %q", got)
	}
	for _, q := range []question{
		{kind: askPayload}, {kind: askSnapshot}, {kind: 9},
		{kind: askPiece, file: "key"}, {kind: askPiece, file: "../b.snap"}, {kind: askPiece, index: 1 << 63, file: "a.snap"},
	} {
		f.Add(q.encode())
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if got, _ := r.Answer(t.Context(), raw); bytes.Contains(got, secret) {
			t.Errorf("%q is answered with %q", raw, got)
		}
	})
}
