package reader

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// sampleQuestion is of a consumer at from, which only version 2 tells.
func sampleQuestion(from int64) []shardQuestion {
	return []shardQuestion{
		{shard: 1, known: digest{1, 2, 3}, parts: []partQuestion{{partition.Key{Topic: metadata.TopicID{7}, Partition: 300}, from, NoVisit, 0}, {partition.Key{Topic: metadata.TopicID{8}}, -1, NoVisit, 0}}},
		{shard: 70_000, parts: []partQuestion{}},
		{shard: 3, parts: []partQuestion{{partition.Key{Topic: metadata.TopicID{9}, Partition: 1}, -1, NoVisit, 0}}},
	}
}

func sampleAnswer(aborted []format.AbortedTransaction) []shardAnswer {
	return []shardAnswer{
		{manifest: follows, digest: digest{4, 5}, encoded: []byte("manifest"), bounds: []bounds{
			{exists: true, gaps: true, ref: 9, logStart: 1, tieredEnd: 1 << 40, hw: 1<<40 + 1, lso: 1 << 40, epoch: 12, aborted: aborted}, {},
		}},
		{manifest: asKnown, bounds: []bounds{}},
		{},
	}
}

func encodedAnswer(version byte, aborted []format.AbortedTransaction) []byte {
	b := []byte{version}
	answers := sampleAnswer(aborted)
	for i := range answers {
		b = appendShardAnswer(b, &answers[i])
	}
	return b
}

// Golden messages are read for ever, and today's are the newest of them.
func TestGoldenMessages(t *testing.T) {
	aborted := []format.AbortedTransaction{{ProducerID: 4000, FirstOffset: 1 << 33, LastOffset: 1<<40 + 1}, {ProducerID: 4001, FirstOffset: 1, LastOffset: 1 << 41}}
	for name, got := range map[string][]byte{
		"question.v1": appendQuestion(nil, 1, sampleQuestion(-1)), "answer.v1": encodedAnswer(1, nil),
		"question.v2": appendQuestion(nil, 2, sampleQuestion(1<<33)), "answer.v2": encodedAnswer(2, aborted),
		"question.v4": appendQuestion(nil, 4, []shardQuestion{{shard: 1, parts: []partQuestion{{partition.Key{Partition: 2}, 5, Served, 300}}}}),
	} {
		file := filepath.Join("testdata", name)
		golden, err := os.ReadFile(file)
		if os.IsNotExist(err) {
			t.Errorf("%s is missing; it would be\n%s", file, hex.EncodeToString(got))
			continue
		}
		if want := strings.TrimSpace(string(golden)); want != hex.EncodeToString(got) {
			t.Errorf("%s: expected %s, found %x", name, want, got)
		}
	}
	for version := byte(1); version <= 2; version++ {
		from, list := int64(-1), []format.AbortedTransaction(nil)
		if version > 1 {
			from, list = 7, aborted
		}
		if q, err := decodeQuestion(version, appendQuestion(nil, version, sampleQuestion(from))[2:]); err != nil || !reflect.DeepEqual(q, sampleQuestion(from)) {
			t.Errorf("question: found %+v, %v", q, err)
		}
		if a, err := decodeAnswer(version, encodedAnswer(version, list), sampleQuestion(from)); err != nil || !reflect.DeepEqual(a, sampleAnswer(list)) {
			t.Errorf("answer: found %+v, %v", a, err)
		}
	}
}

// What is cut or changed is refused, or read as something else; it costs no more
// memory than its own size lets expect.
func FuzzMessages(f *testing.F) {
	f.Add(appendQuestion(nil, version, sampleQuestion(5))[2:])
	f.Add(encodedAnswer(version, []format.AbortedTransaction{{ProducerID: 1, FirstOffset: 2, LastOffset: 3}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, err := decodeQuestion(version, b); err == nil {
			again, err := decodeQuestion(version, appendQuestion(nil, version, q)[2:])
			if err != nil || len(again) != len(q) {
				t.Errorf("read %+v, written and read again %+v, %v", q, again, err)
			}
		}
		_, _ = decodeAnswer(version, b, sampleQuestion(5))
	})
}
