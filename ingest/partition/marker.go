package partition

import (
	"encoding/binary"
	"fmt"

	"thermocline/wal/batch"
)

// Marker is the control batch that ends a transaction in a partition, as Kafka writes it
// (EndTransactionMarker, version 0). Its record has one header more, "thermocline":
// version u8 1, number v, partitions v, groups v.
type Marker struct {
	ProducerID       int64
	Epoch            int16
	Commit           bool
	CoordinatorEpoch int32
	Number           uint64
	// Partitions and Groups are how many take part in the transaction in all; groups of one
	// coordinator slot count as one.
	Partitions, Groups uint32
}

// shared tells whether others take part in the transaction too.
func (m *Marker) shared() bool { return uint64(m.Partitions)+uint64(m.Groups) > 1 }

const (
	markerHeader  = "thermocline"
	markerVersion = 1
	// markerSize bounds a marker: a batch's header and one record.
	markerSize = batch.HeaderLen + 64
)

// build returns the marker's batch.
func (m *Marker) build(nowUnixMilli int64) batch.Batch {
	var key [4]byte
	var value [6]byte
	if m.Commit {
		key[3] = 1
	}
	binary.BigEndian.PutUint32(value[2:], uint32(m.CoordinatorEpoch))
	header := binary.AppendUvarint([]byte{markerVersion}, m.Number)
	header = binary.AppendUvarint(header, uint64(m.Partitions))
	header = binary.AppendUvarint(header, uint64(m.Groups))
	return batch.NewBuilder(batch.BuilderOptions{
		Transactional: true, Control: true,
		Producer: &batch.Producer{ID: m.ProducerID, Epoch: m.Epoch, Sequence: noSequence},
	}).Add(nowUnixMilli, key[:], value[:], batch.Header{Key: []byte(markerHeader), Value: header}).Build()
}

// ReadMarker reads the marker of a control batch.
func ReadMarker(b batch.Batch) (Marker, error) {
	m := Marker{ProducerID: b.ProducerID(), Epoch: b.ProducerEpoch()}
	bad := true
	err := batch.Iterate(b, func(r batch.Record) bool {
		if len(r.Key) != 4 || r.Key[2] != 0 || r.Key[3] > 1 || len(r.Value) != 6 || len(r.Headers) != 1 || string(r.Headers[0].Key) != markerHeader {
			return false
		}
		d := &decoder{buf: r.Headers[0].Value}
		version := d.u8()
		m.Commit, m.CoordinatorEpoch = r.Key[3] == 1, int32(binary.BigEndian.Uint32(r.Value[2:]))
		m.Number, m.Partitions, m.Groups = d.uvarint(), d.u32("partitions"), d.u32("groups")
		bad = version != markerVersion || m.Number == 0 || d.end() != nil
		return false
	})
	switch {
	case err != nil:
		return m, fmt.Errorf("marker: %w: %w", ErrCorrupt, err)
	case bad || !b.IsControl() || !b.IsTransactional() || m.ProducerID < 0 || m.Epoch < 0:
		return m, fmt.Errorf("marker of producer %d: %w", m.ProducerID, ErrCorrupt)
	}
	return m, nil
}
