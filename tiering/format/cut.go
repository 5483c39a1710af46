package format

import (
	"fmt"
	"strconv"
	"strings"
)

const (
	cutMagic       = "TCCLSCUT"
	cutVersion     = 1
	cutHeaderLen   = 144
	cutSnapshotLen = 40
	cutOwnerMax    = 32
	// cutShardsMax bounds the shards of a cluster: its head is kept in memory.
	cutShardsMax = 1 << 20
	cutSuffix    = ".cut"
)

// Cut is a cluster at one moment, as its bucket has it: a snapshot of each shard, and
// the rows of its metadata, both as they were at one revision. So the two never
// contradict each other: a partition in a snapshot whose topic has no row has been
// deleted, and a topic that a snapshot lacks has been made since.
type Cut struct {
	// Cluster is the cluster's id. Owner tells the cluster that has written this from
	// one with the same id that was restored out of the bucket.
	Cluster, Owner string
	// Number is that of the cut: each is one higher than the one before.
	Number uint64
	// UnixMilli is when the rows were read, Revision that of the metadata store then.
	UnixMilli, Revision int64
	Snapshots           []CutSnapshot // by shard
	Rows                []CutRow      // by key
}

// CutSnapshot is a shard's snapshot in the store; its index is Object.Number.
type CutSnapshot struct {
	Object Name
	// Term is the Raft term of the entry at the index.
	Term uint64
}

// CutRow is a row of the metadata, as it is there.
type CutRow struct {
	Key   string
	Value []byte
}

// Snapshot returns a shard's snapshot.
func (c *Cut) Snapshot(shard uint32) (CutSnapshot, bool) {
	for _, s := range c.Snapshots {
		if s.Object.Shard == shard {
			return s, true
		}
	}
	return CutSnapshot{}, false
}

// CutPrefix is the listing prefix of a cluster's cuts.
func CutPrefix(cluster string) string { return FolderCheckpoints.In(cluster) }

// CutKey is the whole key of a cut.
func CutKey(cluster string, number uint64) string {
	return string(appendHex16([]byte(CutPrefix(cluster)), number)) + cutSuffix
}

// ParseCutKey reads the number out of a cut's whole key.
func ParseCutKey(cluster, key string) (uint64, error) {
	digits := strings.TrimSuffix(strings.TrimPrefix(key, CutPrefix(cluster)), cutSuffix)
	n, err := strconv.ParseUint(digits, 16, 64)
	if err != nil || CutKey(cluster, n) != key {
		return 0, fmt.Errorf("object name %q: expected %s<number>%s: %w", key, CutPrefix(cluster), cutSuffix, ErrName)
	}
	return n, nil
}

// AppendCut appends the encoding of a cut. It refuses one that ParseCut would refuse.
func AppendCut(dst []byte, c *Cut) ([]byte, error) {
	if err := c.check(); err != nil {
		return dst, err
	}
	start := len(dst)
	dst = append(dst, cutMagic...)
	dst = append(dst, cutVersion, uint8(len(c.Cluster)), uint8(len(c.Owner)), 0)
	dst = le.AppendUint32(dst, uint32(len(c.Snapshots)))
	dst = le.AppendUint32(dst, uint32(len(c.Rows)))
	dst = le.AppendUint32(dst, 0)
	dst = le.AppendUint64(dst, c.Number)
	dst = le.AppendUint64(dst, uint64(c.UnixMilli))
	dst = le.AppendUint64(dst, uint64(c.Revision))
	dst = appendCluster(dst, c.Cluster)
	var owner [cutOwnerMax]byte
	copy(owner[:], c.Owner)
	dst = append(dst, owner[:]...)
	for _, s := range c.Snapshots {
		dst = appendName(dst, s.Object)
		dst = le.AppendUint64(dst, s.Term)
	}
	dst = le.AppendUint32(dst, Checksum(dst[start:]))
	for _, r := range c.Rows {
		dst = le.AppendUint16(dst, uint16(len(r.Key)))
		dst = le.AppendUint32(dst, uint32(len(r.Value)))
		dst = append(dst, r.Key...)
		dst = append(dst, r.Value...)
	}
	return le.AppendUint32(dst, Checksum(dst[start:])), nil
}

// CutHeadLen is how many bytes of a cut the head of one of so many shards takes.
func CutHeadLen(shards int) int { return cutHeaderLen + shards*cutSnapshotLen + 4 }

// ParseCutHead parses the head of a cut, all but its rows, from its first bytes. If they
// are too few, it returns how many it takes, and no cut.
func ParseCutHead(p []byte) (c *Cut, length int, err error) {
	c, _, length, err = parseCutHead(p)
	return c, length, err
}

func parseCutHead(p []byte) (c *Cut, rows uint32, length int, err error) {
	const what = "cut"
	if err := checkMagic(what, p, cutMagic); err != nil {
		return nil, 0, 0, err
	}
	if len(p) < cutHeaderLen {
		return nil, 0, 0, corrupt("%s: expected at least %d bytes, found %d", what, cutHeaderLen, len(p))
	}
	if err := checkVersion(what, p[8], cutVersion); err != nil {
		return nil, 0, 0, err
	}
	in := cursor{p: p[9:]}
	cluster, owner := in.u8(), in.u8()
	in.u8()
	shards := int64(in.u32())
	if shards > cutShardsMax {
		return nil, 0, 0, corrupt("%s: expected at most %d shards, found %d", what, cutShardsMax, shards)
	}
	if length = CutHeadLen(int(shards)); length > len(p) {
		return nil, 0, length, nil
	}
	if err := checkCRC(what+"'s head", p[:length-4], le.Uint32(p[length-4:])); err != nil {
		return nil, 0, 0, err
	}
	rows = in.u32()
	in.u32()
	c = &Cut{Number: in.u64(), UnixMilli: in.i64(), Revision: in.i64(), Cluster: in.cluster(cluster)}
	c.Owner = string(in.take(cutOwnerMax)[:min(owner, cutOwnerMax)])
	for range shards {
		c.Snapshots = append(c.Snapshots, CutSnapshot{Object: in.name(), Term: in.u64()})
	}
	return c, rows, length, c.check()
}

// ParseCut parses and checks a whole cut. The rows' values are parts of p.
func ParseCut(p []byte) (*Cut, error) {
	c, rows, length, err := parseCutHead(p)
	if err != nil {
		return nil, err
	}
	if len(p) < length+4 {
		return nil, corrupt("checkpoint: expected at least %d bytes, found %d", length+4, len(p))
	}
	if err := checkCRC("cut", p[:len(p)-4], le.Uint32(p[len(p)-4:])); err != nil {
		return nil, err
	}
	in := cursor{p: p[length : len(p)-4]}
	for range rows {
		key, value := int(in.u16()), int(in.u32())
		r := CutRow{Key: string(in.take(key)), Value: in.take(value)}
		if in.bad {
			break
		}
		c.Rows = append(c.Rows, r)
	}
	if in.bad || len(in.p) > 0 {
		return nil, corrupt("checkpoint %d: its rows do not fill it: %d bytes are left", c.Number, len(in.p))
	}
	return c, c.check()
}

// check demands what readers rely on: names that can be, and an order without doubles.
func (c *Cut) check() error {
	if err := checkCluster(c.Cluster); err != nil {
		return fmt.Errorf("checkpoint %d: %w: %w", c.Number, err, ErrCorrupt)
	}
	if len(c.Owner) > cutOwnerMax {
		return corrupt("checkpoint %d: owner: expected at most %d bytes, found %d", c.Number, cutOwnerMax, len(c.Owner))
	}
	if len(c.Snapshots) > cutShardsMax {
		return corrupt("checkpoint %d: expected at most %d shards, found %d", c.Number, cutShardsMax, len(c.Snapshots))
	}
	for i, s := range c.Snapshots {
		if s.Object.Kind != KindSnapshot || i > 0 && s.Object.Shard <= c.Snapshots[i-1].Object.Shard {
			return corrupt("checkpoint %d: expected a snapshot for each shard in order, found %s", c.Number, s.Object.Kind)
		}
	}
	for i, r := range c.Rows {
		if r.Key == "" || len(r.Key) > 1<<16-1 || i > 0 && r.Key <= c.Rows[i-1].Key {
			return corrupt("checkpoint %d: expected rows in the order of their keys, found %q", c.Number, r.Key)
		}
	}
	return nil
}
