package metadata

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// jsonVersion is the version of every kind of JSON row that this binary writes,
// but for a shard's row with a planned change, of a replica that is there or of
// one more.
const (
	jsonVersion          = 1
	clusterAgainVersion  = 2
	shardReplacesVersion = 2
	shardGrowsVersion    = 3
)

// The JSON rows, as doc.go lists them. Their numbers are in the key.
type (
	clusterRow struct {
		V       int    `json:"v"`
		ID      string `json:"id"`
		Created int64  `json:"created_unix_milli"`
		// Of the same version of the row: older binaries do without.
		Owner         string `json:"owner,omitempty"`
		RetentionFrom int64  `json:"retention_from_unix_milli,omitempty"`
		// Since version 2, which a binary that does not know it must not read: it
		// would begin the shards empty.
		Restored *restoredRow `json:"restored,omitempty"`
	}
	brokerRow struct {
		V         int    `json:"v"`
		Replica   uint64 `json:"replica,string"`
		Rack      string `json:"rack,omitempty"`
		KafkaHost string `json:"kafka_host"`
		KafkaPort int32  `json:"kafka_port"`
		PeerAddr  string `json:"peer_addr"`
		// Of the same version of the row: older binaries do without.
		Listeners    []Endpoint `json:"listeners,omitempty"`
		PeerVersion  int        `json:"peer_version,omitempty"`
		StateVersion int        `json:"state_version,omitempty"`
		KnowsReaders bool       `json:"knows_readers,omitempty"`
		Epoch        int64      `json:"epoch"`
		Version      string     `json:"version,omitempty"`
		AcksInSync   bool       `json:"acks_insync,omitempty"`
		AcksLeased   bool       `json:"acks_leased,omitempty"`
		EtcdAddr     string     `json:"etcd_addr,omitempty"`

		ReadsNextStore bool `json:"reads_next_store,omitempty"`
		KeptStoreURL   bool `json:"kept_store_url,omitempty"`
		// CacheLease is in milliseconds.
		CacheLease int64 `json:"cache_lease_ms,omitempty"`
	}
	liveRow struct {
		V       int    `json:"v"`
		Replica uint64 `json:"replica,string"`
		Epoch   int64  `json:"epoch"`
		// Of the same version of the row: older binaries do without.
		Leaving bool `json:"leaving,omitempty"`
	}
	controllerRow struct {
		V      int   `json:"v"`
		Broker int32 `json:"broker"`
	}
	replicaRow struct {
		ID     uint64 `json:"id,string"`
		Broker int32  `json:"broker"`
	}
	shardRow struct {
		V           int          `json:"v"`
		Replicas    []replicaRow `json:"replicas"`
		Home        int32        `json:"home"`
		Incarnation uint32       `json:"incarnation"`
		// Since version 2; without old since version 3.
		Replacing *replacingRow `json:"replacing,omitempty"`
		// Of any version: they are set once all brokers know them.
		Left   []replicaRow `json:"left,omitempty"`
		Added  bool         `json:"added,omitempty"`
		Pinned bool         `json:"pinned,omitempty"`
	}
	replacingRow struct {
		Old replicaRow `json:"old"`
		New replicaRow `json:"new"`
	}
	hintRow struct {
		V      int    `json:"v"`
		Broker int32  `json:"broker"`
		Term   uint64 `json:"term"`
		// Of the same version of the row: older binaries do without.
		InSync []BrokerID `json:"insync,omitempty"`
		Closed bool       `json:"closed,omitempty"`
	}
	snapshotRow struct {
		V      int    `json:"v"`
		Object string `json:"object"`
		Index  uint64 `json:"index"`
		Term   uint64 `json:"term"`
	}
)

// encodeJSON encodes a row; none of the row types can fail to marshal, but a
// string that is not UTF-8 would be changed, which callers exclude.
func encodeJSON(row any) []byte {
	b, err := json.Marshal(row)
	if err != nil {
		panic(fmt.Sprintf("metadata: encoding %T: %v", row, err)) // programmer error: a row type that JSON cannot hold
	}
	return b
}

// decodeJSON decodes a row into dst after looking at its version alone: what a
// newer version means is not for this binary to guess.
func decodeJSON(r Row, dst any) error { return decodeJSONTo(r, jsonVersion, dst) }

// decodeJSONTo is decodeJSON for a kind of row whose newest version is known.
func decodeJSONTo(r Row, known int, dst any) error {
	var v struct {
		V int `json:"v"`
	}
	if err := json.Unmarshal(r.Value, &v); err != nil {
		return fmt.Errorf("row %s: %v: %w", r.Key, err, ErrCorrupt)
	}
	if v.V > known {
		return newerVersion(r.Key, v.V, known)
	}
	if v.V < 1 {
		return fmt.Errorf("row %s: expected a version from 1 to %d, found %d: %w", r.Key, known, v.V, ErrCorrupt)
	}
	if err := json.Unmarshal(r.Value, dst); err != nil {
		return fmt.Errorf("row %s: %v: %w", r.Key, err, ErrCorrupt)
	}
	return nil
}

func newerVersion(key string, found, known int) error {
	return fmt.Errorf("row %s: version %d, this binary knows versions up to %d; upgrade it: %w", key, found, known, ErrNewerVersion)
}

func encodeCluster(c ClusterInfo) []byte {
	row := clusterRow{V: jsonVersion, ID: c.ID, Created: c.Created.UnixMilli(), Owner: c.Owner, RetentionFrom: c.RetentionFrom}
	if r := c.Restored; r.Cut != 0 {
		row.V, row.Restored = clusterAgainVersion, &restoredRow{r.Cut, r.At.UnixMilli(), r.Shards, r.Former.List(), r.Promoted.row(), r.Defaults}
	}
	return encodeJSON(row)
}

func decodeCluster(r Row) (ClusterInfo, error) {
	var row clusterRow
	if err := decodeJSONTo(r, clusterAgainVersion, &row); err != nil {
		return ClusterInfo{}, err
	}
	if row.ID == "" {
		return ClusterInfo{}, fmt.Errorf("row %s: cluster id is empty: %w", r.Key, ErrCorrupt)
	}
	info := ClusterInfo{ID: row.ID, Created: time.UnixMilli(row.Created), Owner: row.Owner, RetentionFrom: row.RetentionFrom}
	if r := row.Restored; r != nil {
		info.Restored = Restoration{Cut: r.Cut, At: time.UnixMilli(r.At), Shards: r.Shards, Promoted: r.Promoted.promotion(), Defaults: r.Defaults}
		copy(info.Restored.Former[:], r.Former)
	}
	return info, nil
}

func encodeBroker(b *Broker) []byte {
	return encodeJSON(brokerRow{
		V: jsonVersion, Replica: uint64(b.Replica), Rack: b.Rack, KafkaHost: b.KafkaHost, KafkaPort: b.KafkaPort, Listeners: b.Listeners,
		PeerAddr: b.PeerAddr, PeerVersion: b.PeerVersion, StateVersion: b.StateVersion, KnowsReaders: b.KnowsReaders, Epoch: b.Epoch, Version: b.Version,
		AcksInSync: b.AcksInSync, AcksLeased: b.AcksLeased,
		EtcdAddr: b.EtcdAddr, ReadsNextStore: b.ReadsNextStore, CacheLease: b.CacheLease.Milliseconds(),
		KeptStoreURL: b.KeptStoreURL,
	})
}

func decodeBroker(r Row) (*Broker, error) {
	kind := kindOf(r.Key)
	id, err := keyNumber(r.Key, kind, 31)
	if err != nil {
		return nil, err
	}
	var row brokerRow
	if err := decodeJSON(r, &row); err != nil {
		return nil, err
	}
	return &Broker{
		ID: BrokerID(id), Replica: ReplicaID(row.Replica), Rack: row.Rack, Listeners: row.Listeners, KafkaHost: row.KafkaHost,
		KafkaPort: row.KafkaPort, PeerAddr: row.PeerAddr, PeerVersion: row.PeerVersion, StateVersion: row.StateVersion,
		KnowsReaders: row.KnowsReaders, Reader: kind == prefixReaders, Epoch: row.Epoch, Version: row.Version,
		AcksInSync: row.AcksInSync, AcksLeased: row.AcksLeased,
		EtcdAddr: row.EtcdAddr, ReadsNextStore: row.ReadsNextStore, CacheLease: time.Duration(row.CacheLease) * time.Millisecond,
		KeptStoreURL: row.KeptStoreURL,
	}, nil
}

// live is a decoded live row.
type live struct {
	broker  BrokerID
	replica ReplicaID
	epoch   int64
	// leaving: the broker is about to give its lease back, which is then no lapse.
	leaving bool
}

func encodeLive(replica ReplicaID, epoch int64) []byte {
	return encodeJSON(liveRow{V: jsonVersion, Replica: uint64(replica), Epoch: epoch})
}

func decodeLive(r Row) (live, error) {
	id, err := keyNumber(r.Key, prefixLive, 31)
	if err != nil {
		return live{}, err
	}
	var row liveRow
	if err := decodeJSON(r, &row); err != nil {
		return live{}, err
	}
	return live{broker: BrokerID(id), replica: ReplicaID(row.Replica), epoch: row.Epoch, leaving: row.Leaving}, nil
}

func encodeController(b BrokerID) []byte {
	return encodeJSON(controllerRow{V: jsonVersion, Broker: int32(b)})
}

func decodeController(r Row) (BrokerID, error) {
	var row controllerRow
	if err := decodeJSON(r, &row); err != nil {
		return NoBroker, err
	}
	return BrokerID(row.Broker), nil
}

func encodeShard(s *Shard) []byte {
	row := shardRow{V: jsonVersion, Home: int32(s.Home), Incarnation: s.Incarnation}
	for _, r := range s.Replicas {
		row.Replicas = append(row.Replicas, replicaRow{ID: uint64(r.ID), Broker: int32(r.Broker)})
	}
	row.Added, row.Pinned = s.Added, s.Pinned
	for _, r := range s.Left {
		row.Left = append(row.Left, replicaRow{ID: uint64(r.ID), Broker: int32(r.Broker)})
	}
	if p := s.Replacing; p != nil {
		row.V = shardReplacesVersion
		if p.Adds() {
			row.V = shardGrowsVersion
		}
		row.Replacing = &replacingRow{
			Old: replicaRow{ID: uint64(p.Old.ID), Broker: int32(p.Old.Broker)},
			New: replicaRow{ID: uint64(p.New.ID), Broker: int32(p.New.Broker)},
		}
	}
	return encodeJSON(row)
}

func decodeShard(r Row) (*Shard, error) {
	id, err := keyNumber(r.Key, prefixShards, 32)
	if err != nil {
		return nil, err
	}
	var row shardRow
	if err := decodeJSONTo(r, shardGrowsVersion, &row); err != nil {
		return nil, err
	}
	if id == 0 || len(row.Replicas) == 0 {
		return nil, fmt.Errorf("row %s: expected a shard from 1 with replicas, found %d with %d: %w", r.Key, id, len(row.Replicas), ErrCorrupt)
	}
	s := &Shard{ID: ShardID(id), Home: BrokerID(row.Home), Incarnation: row.Incarnation, Revision: r.Modified}
	for _, m := range row.Replicas {
		s.Replicas = append(s.Replicas, m.replica())
	}
	s.Added, s.Pinned = row.Added, row.Pinned
	for _, m := range row.Left {
		s.Left = append(s.Left, m.replica())
	}
	if p := row.Replacing; p != nil {
		s.Replacing = &Replacement{Old: p.Old.replica(), New: p.New.replica()}
		if s.Replacing.New.ID == 0 || !s.Replacing.Adds() && !slices.Contains(s.Replicas, s.Replacing.Old) {
			return nil, fmt.Errorf("row %s: expected a planned change of one of %v, found %v: %w", r.Key, s.Replicas, *s.Replacing, ErrCorrupt)
		}
	}
	return s, nil
}

func (m replicaRow) replica() Replica {
	return Replica{ID: ReplicaID(m.ID), Broker: BrokerID(m.Broker)}
}

func encodeHint(h LeaderHint) []byte {
	return encodeJSON(hintRow{V: jsonVersion, Broker: int32(h.Broker), Term: h.Term, InSync: h.InSync, Closed: h.Closed})
}

func decodeHint(r Row) (LeaderHint, error) {
	id, err := keyNumber(r.Key, prefixHints, 32)
	if err != nil {
		return LeaderHint{}, err
	}
	var row hintRow
	if err := decodeJSON(r, &row); err != nil {
		return LeaderHint{}, err
	}
	return LeaderHint{Shard: ShardID(id), Broker: BrokerID(row.Broker), Term: row.Term, InSync: row.InSync, Closed: row.Closed}, nil
}

func encodeSnapshot(p SnapshotPointer) []byte {
	return encodeJSON(snapshotRow{V: jsonVersion, Object: p.Object, Index: p.Index, Term: p.Term})
}

func decodeSnapshot(r Row) (SnapshotPointer, error) {
	id, err := keyNumber(r.Key, prefixSnapshots, 32)
	if err != nil {
		return SnapshotPointer{}, err
	}
	var row snapshotRow
	if err := decodeJSON(r, &row); err != nil {
		return SnapshotPointer{}, err
	}
	return SnapshotPointer{Shard: ShardID(id), Object: row.Object, Index: row.Index, Term: row.Term}, nil
}

// kindOf returns the prefix, or the whole key, that tells what a row holds.
func kindOf(key string) string {
	if i := strings.IndexByte(key, '/'); i >= 0 {
		return key[:i+1]
	}
	return key
}
