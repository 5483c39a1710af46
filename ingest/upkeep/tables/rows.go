package tables

import (
	"slices"

	"thermocline/tiering/iceberg"
	"thermocline/wal/batch"
)

// split sets those rows apart whose time some partition has not reached yet, up to half of the memory. Written
// now, they would make row groups that span a long time with few rows.
func (a *appender) split() (now, later []iceberg.Row) {
	at := len(a.rows)
	room := a.change.w.sortBytes / 2
	for i := at - 1; i >= 0 && len(a.open) > 0; i-- {
		if r := a.rows[i]; r.Timestamp > a.open[0].timestamp {
			room -= size(&r)
			if room < 0 {
				break
			}
			at--
			a.rows[i], a.rows[at] = a.rows[at], r
		}
	}
	return a.rows[:at], a.rows[at:]
}

// holdBack makes these the only rows.
func (a *appender) holdBack(rows []iceberg.Row) {
	a.rows = a.rows[:0]
	a.bytes = nil
	a.held = 0
	for _, r := range rows {
		a.keepRow(r)
	}
}

func size(r *iceberg.Row) int {
	n := rowBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += rowBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// keepRow adds a row with copies of its bytes.
func (a *appender) keepRow(r iceberg.Row) {
	r.Key = a.keep(r.Key)
	r.Value = a.keep(r.Value)
	r.Headers = slices.Clone(r.Headers)
	for i, h := range r.Headers {
		r.Headers[i] = batch.Header{Key: a.keep(h.Key), Value: a.keep(h.Value)}
	}

	a.rows = append(a.rows, r)
	a.held = a.held + size(&r)
}

// keep returns a copy. Nil stays nil.
func (a *appender) keep(b []byte) []byte {
	if len(b) == 0 || len(b) > readBytes/8 {
		return slices.Clone(b)
	}

	if len(b) > cap(a.bytes)-len(a.bytes) {
		a.bytes = make([]byte, 0, readBytes)
	}
	a.bytes = append(a.bytes, b...)
	return a.bytes[len(a.bytes)-len(b):]
}
