package ingest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

func TestFetchZstdForOldClients(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "zstd", 1, nil)
	row := topicOf(t, s, "zstd")
	w := dial(t, s.addr)
	plain := testBatch(batch.None, "before")
	produced(w, produceRequest(6, row, 0, -1, plain))
	if c := firstError(ask[kmsg.Response](w, produceRequest(6, row, 0, -1, testBatch(batch.Zstd, "z")))); c != kerr.UnsupportedCompressionType.Code {
		t.Errorf("produce v6: error %d", c)
	}
	if c := firstError(ask[kmsg.Response](w, produceRequest(7, row, 0, -1, testBatch(batch.Zstd, "z")))); c != 0 {
		t.Errorf("produce v7: error %d", c)
	}

	// As in Kafka: kafka-python and aiokafka read zstd with Fetch 4.
	for _, version := range []int16{4, 9, 10} {
		p := ask[*kmsg.FetchResponse](w, fetchRequest(version, row, 0)).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || len(p.RecordBatches) != len(plain)+len(testBatch(batch.Zstd, "z")) {
			t.Errorf("fetch v%d: error %d, %d bytes", version, p.ErrorCode, len(p.RecordBatches))
		}
	}
}
