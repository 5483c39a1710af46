package insync

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/object"
)

const (
	version = 1
	// recordBytesMax is far more than a record of a shard's few replicas takes.
	recordBytesMax = 4 << 10
	nameFormat     = "%016x-%016x.json"
)

// ErrDamaged marks a record that cannot be read, and so proves nothing.
var ErrDamaged = errors.New("in-sync record is damaged")

// Name orders the records of a shard. The zero Name is below all.
type Name struct{ Term, Number uint64 }

// Compare is negative, zero or positive as n is earlier than, equal to or later than o.
func (n Name) Compare(o Name) int {
	return cmp.Or(cmp.Compare(n.Term, o.Term), cmp.Compare(n.Number, o.Number))
}

// IsClaim tells the name of a survivor's claim.
func (n Name) IsClaim() bool { return n.Term > 0 && n.Number == 0 }

// String is the last part of the object's key.
func (n Name) String() string { return fmt.Sprintf(nameFormat, n.Term, n.Number) }

// parseName accepts exactly what String writes.
func parseName(s string) (n Name, ok bool) {
	_, err := fmt.Sscanf(s, nameFormat, &n.Term, &n.Number)
	return n, err == nil && n.String() == s
}

// Record is a shard's in-sync set from some moment on.
type Record struct {
	Name
	Members []metadata.ReplicaID
	// Binding: every broker that may lead the shard keeps to it.
	Binding bool
	// Lossy marks the claim of a survivor that was not proven complete.
	Lossy bool
	// Written is by the writer's clock, and for people only.
	Written time.Time
}

// Proves tells whether, while this record is in force, a replica has all that was ever
// acknowledged.
func (r *Record) Proves(id metadata.ReplicaID) bool {
	return r.Binding && slices.Contains(r.Members, id)
}

type envelope struct {
	CRC32C uint32          `json:"crc32c"`
	Record json.RawMessage `json:"record"`
}

type content struct {
	V         int      `json:"v"`
	Members   []string `json:"members"`
	Binding   bool     `json:"binding"`
	Lossy     bool     `json:"lossy,omitempty"`
	UnixMilli int64    `json:"unix_milli"`
}

func (r *Record) encode() ([]byte, error) {
	c := content{V: version, Binding: r.Binding, Lossy: r.Lossy, UnixMilli: r.Written.UnixMilli()}
	for _, id := range r.Members {
		c.Members = append(c.Members, id.String())
	}
	raw, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	return json.Marshal(envelope{object.CRC32C(raw), raw})
}

func decode(name Name, b []byte) (Record, error) {
	var e envelope
	if err := json.Unmarshal(b, &e); err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if sum := object.CRC32C(e.Record); sum != e.CRC32C {
		return Record{}, fmt.Errorf("%w: checksum: expected %08x, found %08x", ErrDamaged, e.CRC32C, sum)
	}
	var c content
	err := json.Unmarshal(e.Record, &c)
	if c.V > version {
		return Record{}, fmt.Errorf("in-sync record of version %d, this binary knows %d: upgrade it", c.V, version)
	}
	if err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	r := Record{Name: name, Binding: c.Binding, Lossy: c.Lossy, Written: time.UnixMilli(c.UnixMilli)}
	for _, m := range c.Members {
		id, err := strconv.ParseUint(strings.TrimPrefix(m, "r"), 16, 64)
		if err != nil {
			return Record{}, fmt.Errorf("%w: member: %w", ErrDamaged, err)
		}
		r.Members = append(r.Members, metadata.ReplicaID(id))
	}
	return r, nil
}
