package broker

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/metadata"
)

// Ready tells whether every shard that should be here runs and has a leader; the
// error names each reason why not, one a line.
func (b *Broker) Ready() error {
	if b.leaders != nil {
		return b.readerReady()
	}
	if err := b.writer.Err(); err != nil { // what else is wrong follows from it
		return fmt.Errorf("broker %d: %w", b.id, err)
	}
	reasons := b.outside()
	rows := b.view.Cluster().Replicas(b.replica)
	if len(b.view.Cluster().Shards) == 0 { // later, one that is new or drained does all that is asked of it without any
		return fmt.Errorf("broker %d: no shard is placed here yet; %d of %d brokers are registered", b.id, len(b.view.Cluster().Brokers), b.cfg.ClusterBrokers)
	}
	for _, row := range rows {
		if b.gains(row, rows) {
			continue
		}
		o, ok := b.replicas.Get(row.ID)
		if !ok {
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d is not running", b.id, row.ID))
			continue
		}
		failed := o.Runner.Failed()
		switch joining, lost := b.joining(row), lostMajority(b.view.Cluster(), row); {
		case failed != nil:
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d is out of service: %w", b.id, row.ID, failed))
		case lost != nil && o.Leadership().Leader == 0:
			reasons = append(reasons, fmt.Errorf("broker %d: %w", b.id, lost))
		case joining != nil:
			reasons = append(reasons, joining)
		case o.Leadership().Leader == 0:
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d has no leader", b.id, row.ID))
		}
	}
	damage, _ := diskTroubles(b)
	return errors.Join(append(damage, reasons...)...)
}

// gains tells that a shard's replica is moving here, or that it is to get one more while this broker
// takes part in others: they are served as before, and clients need it for them.
func (b *Broker) gains(row *metadata.Shard, rows []*metadata.Shard) bool {
	if _, on := row.On(b.id); on || row.Replacing == nil {
		return false
	}
	return !row.Replacing.Adds() || slices.ContainsFunc(rows, func(other *metadata.Shard) bool { return other.Has(b.replica) })
}

// lostMajority tells of a shard that cannot have a leader any more: most of its
// replicas went with the data directories that their brokers had before.
func lostMajority(c *metadata.Cluster, row *metadata.Shard) error {
	var gone []string
	for _, r := range row.Replicas {
		if b := c.Broker(r.Broker); b != nil && b.Replica != r.ID {
			gone = append(gone, strconv.Itoa(int(r.Broker)))
		}
	}
	if left := len(row.Replicas) - len(gone); left > len(row.Replicas)/2 {
		return nil
	}
	return fmt.Errorf("shard %d has lost the data directories that brokers %s had, a majority: it has no leader and serves nothing until one is put back. "+
		"If there is none, `thermocline shard recover` rebuilds it on a broker that still has it; without any, `thermocline restore` brings the cluster back from the object store", row.ID, strings.Join(gone, ", "))
}

// sayWithout is how long something may be away before it is worth a remark.
const sayWithout = 5 * time.Second

// Remarks are what is wrong while the broker serves all the same: an object store
// or a metadata store that is away costs nobody a record, and will if it lasts.
func (b *Broker) Remarks() []string {
	_, out := diskTroubles(b)
	if why := b.marker.Doubt(); why != nil {
		out = append(out, fmt.Sprintf("broker %d: it is not known whether %s is this cluster's store, and nothing is put into it: %v", b.id, b.uploads, why))
	}
	for _, remark := range b.certs.Remarks() {
		out = append(out, fmt.Sprintf("broker %d: %s", b.id, remark))
	}
	if err := b.uploads.Err(); err != nil {
		out = append(out, fmt.Sprintf("broker %d: %v", b.id, err))
	}
	if b.leaders != nil {
		if n, live := b.leaders.Connected(); n < live {
			out = append(out, fmt.Sprintf("broker %d: %d of %d brokers with shards answer: the others send no consumers here", b.id, n, live))
		}
	}
	for _, o := range b.replicas.Led() {
		if o.InSync().Stalled {
			out = append(out, fmt.Sprintf("broker %d: shard %d: acks=all waits, since a replica has fallen out of sync and that cannot be recorded in the object store: bring either back", b.id, o.ID))
		}
	}
	rows := b.view.Cluster().Replicas(b.replica)
	for _, row := range rows {
		if b.gains(row, rows) {
			out = append(out, b.joining(row).Error())
		}
	}
	if longest := b.sealing.Blocked(); longest > sayWithout {
		out = append(out, fmt.Sprintf("broker %d: nothing has got into the object store for %v: records are kept in the log, until it is full (time to full: %v)",
			b.id, longest.Round(time.Second), b.writer.headroom.Forecast().TimeToFull.Round(time.Second)))
	}
	if h := b.view.Health(); !h.Healthy && time.Since(h.LastContact) > sayWithout {
		out = append(out, fmt.Sprintf("broker %d: the metadata store has not answered for %v: no topic can be made or changed", b.id, time.Since(h.LastContact).Round(time.Second)))
	}
	return out
}

// joining tells that a replica of this broker is to take the place of a lost
// one and has not yet; nil when it takes part.
func (b *Broker) joining(row *metadata.Shard) error {
	p := row.Replacing
	if p == nil || p.New.ID != b.replica || p.Old.ID == b.replica {
		return nil
	}
	at := "waiting for the shard's leader to add it"
	if o, ok := b.replicas.Get(row.ID); ok {
		if s := o.State().Status(); s.Index > 0 {
			at = fmt.Sprintf("catching up, at index %d", s.Index)
		}
	}
	if !p.Adds() && p.Old.Broker != b.id {
		return fmt.Errorf("broker %d: shard %d: its replica on broker %d is moving here: %s", b.id, row.ID, p.Old.Broker, at)
	}
	if p.Adds() {
		return fmt.Errorf("broker %d: shard %d: replica %s is joining as one more: %s", b.id, row.ID, b.replica, at)
	}
	return fmt.Errorf("broker %d: shard %d: replica %s is joining in the place of %s, whose data directory is gone: %s",
		b.id, row.ID, b.replica, p.Old.ID, at)
}

// outside names the shards that still count on the data directory that this
// broker had before.
func (b *Broker) outside() (reasons []error) {
	for _, row := range b.view.Cluster().Shards {
		if r, ok := row.On(b.id); ok && r.ID != b.replica && row.Replacing == nil {
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d: replica %s is gone with this broker's former data directory; the controller has yet to plan that %s takes its place",
				b.id, row.ID, r.ID, b.replica))
		}
	}
	return reasons
}
