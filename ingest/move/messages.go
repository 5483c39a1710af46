package move

import (
	"encoding/binary"
	"errors"
	"math"

	"thermocline/ingest/partition"
	"thermocline/ingest/varint"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

const (
	// tag and version begin a question. The tag sets it apart from others on the same connection.
	tag, version = 'M', 1
	// pieceMax is how much of a parcel one question carries.
	pieceMax = 1 << 20
	// manifestMax bounds the manifest in a notice, which must fit into a question and is repeated
	// each second. Usually it has some kilobytes; it grows while the directory's runs are behind.
	manifestMax = 1 << 20
	// keyMin and relocatedMin are the least that a partition takes in a list, and in a notice.
	keyMin, relocatedMin = 17, 21
)

var errMalformed = errors.New("move: malformed message")

// Kind is what a Question is about.
type Kind byte

// The kinds. A source asks all but Inquire.
const (
	// Greet asks for the target's term. Yes: it has no other move to conclude.
	Greet Kind = iota + 1
	// Offer brings a piece of the parcel. Yes to the last one: it is adopted.
	Offer
	// Given tells the decision. Yes: the target serves; no: it knows nothing of the move.
	Given
	// Kept tells the other decision.
	Kept
	// Inquire asks the source for its decision. Yes: given.
	Inquire
	// announce is for a broker, not for a shard: it has nothing but a Notice.
	announce
	// Recall is asked by a source that may have lost its decision; its Piece has the target's term and
	// lists the partitions. Yes: the target serves them; no: it never will.
	Recall
)

// Question is what the leader of one shard asks that of another.
type Question struct {
	Kind Kind
	// Transfer names the move, by the shard that asks.
	partition.Transfer
	// Piece lies At this place of a parcel of Size bytes.
	At, Size int
	Piece    []byte
	// Notice comes with Given: the target's broker must know before any client is sent there.
	Notice *Notice
}

// Answer is that of a shard's leader.
type Answer struct {
	Yes  bool
	Term uint64
}

// Notice is what brokers need to serve partitions that were given, until the metadata have it.
type Notice struct {
	Partitions []metadata.Relocated
	// Manifest is the source's: their records are found by it. One above manifestMax arrives empty:
	// then reads of these records are retried until the source has stored its next snapshot.
	Manifest *format.Manifest
}

// IsQuestion tells the messages that are for Exchange.Hear.
func IsQuestion(message []byte) bool { return len(message) > 0 && message[0] == tag }

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendKeys(b []byte, keys []partition.Key) []byte {
	b = appendNumbers(b, uint64(len(keys)))
	for _, k := range keys {
		b = appendNumbers(append(b, k.Topic[:]...), uint64(k.Partition))
	}
	return b
}

func decodeKeys(d *varint.Decoder) []partition.Key {
	keys := make([]partition.Key, d.Count(keyMin))
	for i := range keys {
		copy(keys[i].Topic[:], d.Take(len(keys[i].Topic)))
		keys[i].Partition = int32(d.Number(math.MaxInt32))
	}
	return keys
}

func (q *Question) encode(to metadata.ShardID) []byte {
	b := appendNumbers([]byte{tag, version, byte(q.Kind)}, uint64(to), uint64(q.Shard), q.Number, uint64(q.At), uint64(q.Size), uint64(len(q.Piece)))
	if b = append(b, q.Piece...); q.Notice == nil {
		return b
	}
	b = appendNumbers(b, uint64(len(q.Notice.Partitions)))
	for _, p := range q.Notice.Partitions {
		b = appendNumbers(append(b, p.Topic[:]...), uint64(p.Partition), uint64(p.From), uint64(p.To), uint64(p.FromBase), uint64(p.ToBase))
	}
	manifest := format.AppendManifest(nil, q.Notice.Manifest)
	if len(manifest) > manifestMax {
		manifest = format.AppendManifest(nil, &format.Manifest{Shard: q.Notice.Manifest.Shard})
	}
	return append(appendNumbers(b, uint64(len(manifest))), manifest...)
}

func decodeQuestion(message []byte) (to metadata.ShardID, q Question, err error) {
	d := varint.Decode(message)
	shard := func() metadata.ShardID { return metadata.ShardID(d.Number(math.MaxUint32)) }
	small := func() int32 { return int32(d.Number(math.MaxInt32)) }
	d.Require(d.Byte() == tag)
	d.Require(d.Byte() == version)
	q.Kind, to, q.Shard, q.Number = Kind(d.Byte()), shard(), uint32(shard()), d.Number(math.MaxUint64)
	q.At, q.Size, q.Piece = int(small()), int(small()), d.Take(d.Count(1))
	if d.Done() {
		return to, q, nil
	}
	q.Notice = &Notice{Partitions: make([]metadata.Relocated, d.Count(relocatedMin))}
	for i := range q.Notice.Partitions {
		p := &q.Notice.Partitions[i]
		copy(p.Topic[:], d.Take(len(p.Topic)))
		p.Partition, p.From, p.To, p.FromBase, p.ToBase = small(), shard(), shard(), small(), small()
	}
	q.Notice.Manifest, _, err = format.DecodeManifest(d.Take(d.Count(1)))
	return to, q, errors.Join(err, d.End(errMalformed))
}

func (a Answer) encode() []byte {
	b := []byte{0}
	if a.Yes {
		b[0] = 1
	}
	return appendNumbers(b, a.Term)
}

func decodeAnswer(message []byte) (Answer, error) {
	if len(message) == 0 {
		return Answer{}, errNoAnswer
	}
	d := varint.Decode(message)
	a := Answer{d.Flag(), d.Number(math.MaxUint64)}
	return a, d.End(errMalformed)
}
