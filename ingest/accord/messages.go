package accord

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/txn"
	"thermocline/metadata"
)

const (
	version = 1
	// Kinds of questions.
	askJoin  = 1
	askEnds  = 2
	askRelay = 3
)

// verdict is what became of an end in one partition or group.
type verdict byte

const (
	notDone verdict = iota
	done
	absent // there is no such partition
	verdicts
)

var errMessage = errors.New("accord: malformed message")

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendFlag(dst []byte, on bool) []byte {
	if on {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func appendJoin(dst []byte, j *txn.Join) []byte {
	dst = appendString(append(dst, version, askJoin), j.TransactionalID)
	dst = binary.AppendUvarint(dst, uint64(j.ProducerID))
	dst = binary.AppendUvarint(dst, uint64(uint16(j.Epoch)))
	dst = appendString(appendFlag(dst, j.Add), j.Group)
	dst = binary.AppendUvarint(dst, uint64(len(j.Partitions)))
	for i := range j.Partitions {
		p := &j.Partitions[i]
		dst = appendString(append(dst, p.Topic[:]...), p.Name)
		dst = binary.AppendUvarint(dst, uint64(p.Partition))
	}
	return dst
}

// decodeJoin decodes what follows version and kind.
func decodeJoin(b []byte) (txn.Join, error) {
	d := decoder{b: b}
	j := txn.Join{TransactionalID: d.string(), ProducerID: int64(d.number(math.MaxInt64)), Epoch: int16(d.number(math.MaxUint16)), Add: d.flag(), Group: d.string()}
	if n := d.count(len(metadata.TopicID{}) + 2); n > 0 {
		j.Partitions = make([]txn.Partition, n)
	}
	for i := range j.Partitions {
		p := &j.Partitions[i]
		copy(p.Topic[:], d.take(len(p.Topic)))
		p.Name, p.Partition = d.string(), int32(d.number(math.MaxInt32))
	}
	return j, d.end()
}

func appendError(dst []byte, err *kerr.Error) []byte {
	if err == nil {
		return append(dst, 0)
	}
	return binary.AppendUvarint(dst, uint64(uint16(err.Code)))
}

func appendJoined(dst []byte, j *txn.Joined) []byte {
	dst = binary.AppendUvarint(appendError(append(dst, version), j.Err), j.Number)
	dst = binary.AppendUvarint(appendError(dst, j.Group), uint64(len(j.Partitions)))
	for _, err := range j.Partitions {
		dst = appendError(dst, err)
	}
	return dst
}

// decodeJoined decodes the answer to a Join of so many partitions.
func decodeJoined(b []byte, partitions int) (txn.Joined, error) {
	d := decoder{b: b}
	d.version()
	j := txn.Joined{Err: d.error(), Number: d.number(math.MaxUint64), Group: d.error()}
	if n := d.count(1); n > 0 {
		j.Partitions = make([]*kerr.Error, n)
	}
	for i := range j.Partitions {
		j.Partitions[i] = d.error()
	}
	if err := d.end(); err != nil {
		return txn.Joined{}, err
	}
	if n := len(j.Partitions); n != partitions && (n > 0 || j.Err == nil) {
		return txn.Joined{}, fmt.Errorf("an answer for %d partitions, expected %d: %w", n, partitions, errMessage)
	}
	return j, nil
}

// ending is what one shard is told of a transaction's end.
type ending struct {
	producer           int64
	epoch              int16
	number             uint64
	commit             bool
	coordinatorEpoch   int32
	partitions, groups uint32 // that take part in all
	here               []place
	groupsHere         []string
}

// place is a partition.
type place struct {
	topic     metadata.TopicID
	partition int32
}

// parts is how many verdicts there are on them.
func parts(ends []ending) int {
	n := 0
	for i := range ends {
		n += len(ends[i].here) + len(ends[i].groupsHere)
	}
	return n
}

func appendEnds(dst []byte, shard metadata.ShardID, ends []ending) []byte {
	dst = binary.AppendUvarint(append(dst, version, askEnds), uint64(shard))
	dst = binary.AppendUvarint(dst, uint64(len(ends)))
	for i := range ends {
		e := &ends[i]
		dst = binary.AppendUvarint(dst, uint64(e.producer))
		dst = binary.AppendUvarint(dst, uint64(uint16(e.epoch)))
		dst = appendFlag(binary.AppendUvarint(dst, e.number), e.commit)
		dst = binary.AppendUvarint(dst, uint64(uint32(e.coordinatorEpoch)))
		dst = binary.AppendUvarint(dst, uint64(e.partitions))
		dst = binary.AppendUvarint(dst, uint64(e.groups))
		dst = binary.AppendUvarint(dst, uint64(len(e.here)))
		for _, p := range e.here {
			dst = binary.AppendUvarint(append(dst, p.topic[:]...), uint64(p.partition))
		}
		dst = binary.AppendUvarint(dst, uint64(len(e.groupsHere)))
		for _, g := range e.groupsHere {
			dst = appendString(dst, g)
		}
	}
	return dst
}

// endLeast is the least that an end takes.
const endLeast = 9

// decodeEnds decodes what follows version and kind.
func decodeEnds(b []byte) (metadata.ShardID, []ending, error) {
	d := decoder{b: b}
	shard := metadata.ShardID(d.number(math.MaxUint32))
	ends := make([]ending, d.count(endLeast))
	for i := range ends {
		e := &ends[i]
		e.producer, e.epoch = int64(d.number(math.MaxInt64)), int16(d.number(math.MaxUint16))
		e.number, e.commit = d.number(math.MaxUint64), d.flag()
		e.coordinatorEpoch = int32(d.number(math.MaxUint32))
		e.partitions, e.groups = uint32(d.number(math.MaxUint32)), uint32(d.number(math.MaxUint32))
		e.here = make([]place, d.count(len(metadata.TopicID{})+1))
		for j := range e.here {
			copy(e.here[j].topic[:], d.take(len(metadata.TopicID{})))
			e.here[j].partition = int32(d.number(math.MaxInt32))
		}
		e.groupsHere = make([]string, d.count(1))
		for j := range e.groupsHere {
			e.groupsHere[j] = d.string()
		}
	}
	return shard, ends, d.end()
}

func appendVerdicts(dst []byte, all []verdict) []byte {
	dst = append(dst, version)
	for _, v := range all {
		dst = append(dst, byte(v))
	}
	return dst
}

// decodeVerdicts decodes the answer to ends of so many parts; none: the shard is not led
// there.
func decodeVerdicts(b []byte, parts int) ([]verdict, error) {
	d := decoder{b: b}
	d.version()
	if len(d.b) == 0 && !d.bad {
		return nil, nil
	}
	all := make([]verdict, parts)
	for i, v := range d.take(parts) {
		all[i] = verdict(v)
		d.bad = d.bad || all[i] >= verdicts
	}
	return all, d.end()
}

// decoder takes values off b. After what is malformed everything is zero.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) take(n int) []byte {
	if d.bad = d.bad || n < 0 || n > len(d.b); d.bad {
		return nil
	}
	p := d.b[:n]
	d.b = d.b[n:]
	return p
}

func (d *decoder) version() {
	if p := d.take(1); p == nil || p[0] != version {
		d.bad = true
	}
}

func (d *decoder) flag() bool {
	p := d.take(1)
	d.bad = d.bad || p[0] > 1
	return !d.bad && p[0] == 1
}

func (d *decoder) number(most uint64) uint64 {
	n, size := binary.Uvarint(d.b)
	if d.bad = d.bad || size <= 0 || n > most; d.bad {
		return 0
	}
	d.b = d.b[size:]
	return n
}

// count is a number of elements that take at least so many bytes each.
func (d *decoder) count(least int) int { return int(d.number(uint64(len(d.b) / least))) }

func (d *decoder) string() string { return string(d.take(d.count(1))) }

func (d *decoder) error() *kerr.Error {
	code := int16(d.number(math.MaxUint16))
	if code == 0 || d.bad {
		return nil
	}
	if err := kerr.TypedErrorForCode(code); err != nil {
		return err
	}
	return kerr.UnknownServerError
}

func (d *decoder) end() error {
	if d.bad || len(d.b) > 0 {
		return fmt.Errorf("%d bytes left: %w", len(d.b), errMessage)
	}
	return nil
}
