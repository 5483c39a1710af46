package broker

import (
	"context"
	"fmt"
	"io"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/ingest/archive"
	"thermocline/ingest/repair"
	"thermocline/metadata"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
)

// newRepairer makes what gets back from other brokers, and from the store, what b's disk
// has lost.
func newRepairer(b *Broker, peers transport.Options) *repair.Repairer {
	return repair.New(repair.Options{
		Log: b.writer.Writer, FS: b.dir.FS(), Dir: datadir.LogDir, Replicas: b.replicas, View: b.view, Peers: peers, Logger: b.log,
		Stored: func(ctx context.Context, p metadata.SnapshotPointer) (shard.SnapshotMeta, io.Reader, error) {
			return archive.OpenSnapshot(ctx, b.cold, peers.ClusterID, p.Object)
		},
	})
}

// diskTroubles says what is wrong with b's disk: what keeps a shard from being served
// here, and what does not.
func diskTroubles(b *Broker) (blocking []error, remarks []string) {
	for _, t := range b.writer.repairer.Troubles() {
		if err := fmt.Errorf("broker %d: %v", b.id, t); t.Blocked {
			blocking = append(blocking, err)
		} else {
			remarks = append(remarks, err.Error())
		}
	}
	if b.writer.Usage().VolumeFull {
		remarks = append(remarks, fmt.Sprintf("broker %d: the volume of %s is full: this broker takes no records and serves what it has; free %v there, and it goes on by itself",
			b.id, b.cfg.DataDir, config.Bytes(3*b.dir.Headroom())))
	}
	return blocking, remarks
}

// damaged counts the entries and snapshots that wait for their repair.
func (l *diskLog) damaged() (n int) {
	for _, t := range l.repairer.Troubles() {
		if n += len(t.Entries); t.Stateless {
			n++
		}
	}
	return n
}
