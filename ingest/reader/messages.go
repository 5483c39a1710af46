package reader

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"thermocline/ingest/partition"
	"thermocline/ingest/varint"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

const (
	// version of questions and answers; the first one knows no transactions, the second no compaction's progress,
	// and the third no visits. Each is a kind of request in package transport, and needs a route.
	version      = 4
	firstVersion = 1
	// Kinds of questions.
	askBounds = 1
	askIDs    = 2
	// What an answer says of a shard's manifest.
	notLed     = 0
	asKnown    = 1
	follows    = 2
	digestLen  = 16
	flagExists = 1
	flagGaps   = 2
	// flagAborted, from version 2 on: aborted transactions follow.
	flagAborted = 4
	// flagLoans: loans follow. Partitions move once all readers know of it.
	flagLoans = 8
	// flagCleaned, from cleanedVersion on: the offset up to which compaction has finished follows.
	flagCleaned    = 16
	cleanedVersion = 3
	// From visitVersion on, a question reports the offsets of fetches.
	visitVersion = 4
)

var (
	errMessage = errors.New("reader: malformed message")
	// errOlder: who is asked does not know this version of the question.
	errOlder = errors.New("reader: an older broker")
)

// digest names a manifest by its content.
type digest [digestLen]byte

// shardQuestion asks for the bounds of a shard's partitions.
type shardQuestion struct {
	shard metadata.ShardID
	known digest
	parts []partQuestion
}

// partQuestion asks for one partition's bounds and, if from is not negative, for the
// aborted transactions of what a consumer who reads committed records gets from there on.
type partQuestion struct {
	key  partition.Key
	from int64
	// visit reports a fetch from offset.
	visit  Visit
	offset int64
}

// shardAnswer is what the shard's leader says.
type shardAnswer struct {
	manifest byte
	digest   digest
	encoded  []byte
	bounds   []bounds
}

// bounds are those of one partition.
type bounds struct {
	exists, gaps                 bool
	ref                          format.PartitionRef
	logStart, tieredEnd, hw, lso int64
	cleanedTo                    int64
	epoch                        int32
	loans                        []format.Loan
	aborted                      []format.AbortedTransaction // their LastStableOffset is not told
}

func appendQuestion(dst []byte, version byte, shards []shardQuestion) []byte {
	dst = binary.AppendUvarint(append(dst, version, askBounds), uint64(len(shards)))
	for i := range shards {
		q := &shards[i]
		dst = append(binary.AppendUvarint(dst, uint64(q.shard)), q.known[:]...)
		dst = binary.AppendUvarint(dst, uint64(len(q.parts)))
		for _, p := range q.parts {
			dst = binary.AppendUvarint(append(dst, p.key.Topic[:]...), uint64(p.key.Partition))
			if version > firstVersion {
				dst = binary.AppendUvarint(dst, uint64(p.from+1))
			}
			if version >= visitVersion {
				dst = binary.AppendUvarint(append(dst, byte(p.visit)), uint64(p.offset))
			}
		}
	}
	return dst
}

// decodeQuestion decodes what follows version and kind.
func decodeQuestion(version byte, b []byte) ([]shardQuestion, error) {
	d := varint.Decode(b)
	shards := make([]shardQuestion, d.Count(2+digestLen))
	for i := range shards {
		q := &shards[i]
		q.shard = metadata.ShardID(d.Number(math.MaxUint32))
		copy(q.known[:], d.Take(digestLen))
		q.parts = make([]partQuestion, d.Count(1+len(metadata.TopicID{})))
		for j := range q.parts {
			p := &q.parts[j]
			copy(p.key.Topic[:], d.Take(len(metadata.TopicID{})))
			p.key.Partition, p.from = int32(d.Number(math.MaxInt32)), -1
			if version > firstVersion {
				p.from = int64(d.Number(math.MaxInt64)) - 1
			}
			if version >= visitVersion {
				p.visit = Visit(d.Number(uint64(Served)))
				p.offset = int64(d.Number(math.MaxInt64))
			}
		}
	}
	return shards, d.End(errMessage)
}

func appendShardAnswer(dst []byte, a *shardAnswer) []byte {
	if dst = append(dst, a.manifest); a.manifest == notLed {
		return dst
	}
	if a.manifest == follows {
		dst = append(dst, a.digest[:]...)
		dst = append(binary.AppendUvarint(dst, uint64(len(a.encoded))), a.encoded...)
	}
	for i := range a.bounds {
		p := &a.bounds[i]
		if !p.exists {
			dst = append(dst, 0)
			continue
		}
		flags := byte(flagExists)
		if p.gaps {
			flags |= flagGaps
		}
		if len(p.loans) > 0 {
			flags |= flagLoans
		}
		if p.cleanedTo > 0 {
			flags |= flagCleaned
		}
		if len(p.aborted) > 0 { // asked for: the question was of version 2
			flags |= flagAborted
		}
		dst = binary.AppendUvarint(append(dst, flags), uint64(p.ref))
		for _, offset := range [...]int64{p.logStart, p.tieredEnd, p.hw, p.lso} {
			dst = binary.AppendUvarint(dst, uint64(offset))
		}
		if p.cleanedTo > 0 {
			dst = binary.AppendUvarint(dst, uint64(p.cleanedTo))
		}
		dst = appendLoans(binary.AppendUvarint(dst, uint64(p.epoch)), p.loans)
		if len(p.aborted) > 0 {
			dst = binary.AppendUvarint(dst, uint64(len(p.aborted)))
		}
		for _, a := range p.aborted {
			for _, v := range [...]int64{a.ProducerID, a.FirstOffset, a.LastOffset} {
				dst = binary.AppendUvarint(dst, uint64(v))
			}
		}
	}
	return dst
}

func appendLoans(dst []byte, loans []format.Loan) []byte {
	if len(loans) > 0 {
		dst = binary.AppendUvarint(dst, uint64(len(loans)))
	}
	for _, l := range loans {
		for _, v := range [...]uint64{uint64(l.Shard), uint64(l.Ref), uint64(l.End), l.TieredIndex} {
			dst = binary.AppendUvarint(dst, v)
		}
	}
	return dst
}

// decodeAnswer decodes the answer to a question of that version about these shards.
func decodeAnswer(version byte, b []byte, asked []shardQuestion) ([]shardAnswer, error) {
	d := varint.Decode(b)
	if v := d.Byte(); v != version {
		if v > 0 && v < version && len(b) == 1 {
			return nil, errOlder
		}
		return nil, fmt.Errorf("response of version %d, expected %d: %w", v, version, errMessage)
	}
	answers := make([]shardAnswer, len(asked))
	for i := range answers {
		a := &answers[i]
		if a.manifest = d.Byte(); a.manifest == notLed {
			continue
		}
		if a.manifest == follows {
			copy(a.digest[:], d.Take(digestLen))
			a.encoded = d.Take(int(d.Number(math.MaxInt32)))
		}
		a.bounds = make([]bounds, len(asked[i].parts))
		for j := range a.bounds {
			decodeBounds(&d, &a.bounds[j])
		}
	}
	return answers, d.End(errMessage)
}

func decodeBounds(d *varint.Decoder, p *bounds) {
	flags := d.Byte()
	if p.exists, p.gaps = flags&flagExists != 0, flags&flagGaps != 0; !p.exists {
		return
	}
	p.ref = format.PartitionRef(d.Number(math.MaxUint32))
	for _, offset := range [...]*int64{&p.logStart, &p.tieredEnd, &p.hw, &p.lso} {
		*offset = int64(d.Number(math.MaxInt64))
	}
	if flags&flagCleaned != 0 {
		p.cleanedTo = int64(d.Number(math.MaxInt64))
	}
	p.epoch = int32(d.Number(math.MaxInt32))
	if flags&flagLoans != 0 {
		p.loans = make([]format.Loan, d.Count(4))
	}
	for i := range p.loans {
		l := &p.loans[i]
		l.Shard, l.Ref = uint32(d.Number(math.MaxUint32)), format.PartitionRef(d.Number(math.MaxUint32))
		l.End, l.TieredIndex = int64(d.Number(math.MaxInt64)), d.Number(math.MaxUint64)
	}
	if flags&flagAborted == 0 {
		return
	}
	p.aborted = make([]format.AbortedTransaction, d.Count(3))
	for i := range p.aborted {
		a := &p.aborted[i]
		a.ProducerID, a.FirstOffset, a.LastOffset = int64(d.Number(math.MaxInt64)), int64(d.Number(math.MaxInt64)), int64(d.Number(math.MaxInt64))
	}
}
