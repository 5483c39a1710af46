package parquetfile

import (
	"bytes"
	"errors"
	"testing"

	"github.com/parquet-go/parquet-go"

	"thermocline/wal/batch"
)

func TestAnyBytesMakeAReadableFileWithASmallFooter(t *testing.T) {
	var file bytes.Buffer
	large := bytes.Repeat([]byte("v"), 900_000)
	w := New(&file)
	put, end := w.Sink(0)
	err := put(0, &batch.Record{Key: large, Value: large, Headers: []batch.Header{{Key: []byte("a\xffb"), Value: large}, {Key: large}}})
	if err := errors.Join(err, end(), w.Close()); err != nil {
		t.Fatal(err)
	}
	if file.Len() > 10_000 {
		t.Errorf("expected some kilobytes for values that compress to nothing, found %d bytes", file.Len())
	}
	rows, err := parquet.Read[Row](bytes.NewReader(file.Bytes()), int64(file.Len()))
	if err != nil || len(rows) != 1 {
		t.Fatal(len(rows), err)
	}
	if h := rows[0].Headers; h[0].Key != "a\uFFFDb" || string(*h[0].KeyBytes) != "a\xffb" || h[1].KeyBytes != nil || !bytes.Equal(*rows[0].Value, large) {
		t.Errorf("expected a key in UTF-8 beside its bytes, found %q", h[0].Key)
	}
}
