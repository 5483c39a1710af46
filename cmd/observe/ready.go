package observe

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/cmd/config"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
)

// Ready tells whether every shard that should be here runs, has a leader and has caught up; the
// error names each reason why not, one a line.
func (b *Broker) Ready() error {
	if b.Store.Fence.MayBeReplaced() { // so that load balancers send clients to the other site
		return fmt.Errorf("broker %d: %w", b.ID, b.Store.Fence.Refusal())
	}
	if b.Leaders != nil {
		return b.readerReady()
	}
	if err := cmp.Or(b.Disk.err(), b.diskHangs(), b.Registration.Suspended()); err != nil { // what else is wrong follows from it
		return fmt.Errorf("broker %d: %w", b.ID, err)
	}
	reasons := b.outside()
	rows := b.View.Cluster().Replicas(b.Replica)
	if len(b.View.Cluster().Shards) == 0 { // later, one that is new or drained does all that is asked of it without any
		return fmt.Errorf("broker %d: no shard is placed here yet; %d of %d brokers are registered", b.ID, len(b.View.Cluster().Brokers), b.Config.ClusterBrokers)
	}
	for _, row := range rows {
		if b.gains(row, rows) || b.unbegun(row) {
			continue
		}
		o, ok := b.Replicas.Get(row.ID)
		if !ok {
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d is not running", b.ID, row.ID))
			continue
		}
		failed, behind := o.Runner.Failed(), o.Behind()
		unled := hearsNoLeader(o.Leadership(), b.Disk.usage())
		switch joining, lost := b.joining(row), lostMajority(b.View.Cluster(), row); {
		case failed != nil:
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d is out of service: %w", b.ID, row.ID, failed))
		case lost != nil && o.Leadership().Leader == 0:
			reasons = append(reasons, fmt.Errorf("broker %d: %w", b.ID, lost))
		case joining != nil:
			reasons = append(reasons, joining)
		case unled && behind != nil:
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d has no leader that this broker hears, and this broker cannot be one: %w", b.ID, row.ID, behind))
		case unled:
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d has no leader that this broker hears", b.ID, row.ID))
		case !o.CaughtUp() && row.Has(b.Replica):
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d is catching up, and has not been in sync since the start", b.ID, row.ID))
		}
	}
	if len(reasons) > 0 {
		reasons = append(reasons, b.unreachable()...)
	}
	damage, _ := b.diskTroubles()
	return errors.Join(append(damage, reasons...)...)
}

// hearsNoLeader allows for a replica without room, which forgets its leader for a heartbeat with each entry that it refuses.
func hearsNoLeader(l shard.Leadership, log wal.Usage) bool {
	refuses := log.VolumeFull || 4*log.Used > 3*log.Max
	return l.Leader == 0 && (!refuses || !l.Electing)
}

// unreachable names the brokers that this one cannot connect to, and why.
func (b *Broker) unreachable() (reasons []error) {
	failures := b.linkFailures()
	for _, other := range slices.Sorted(maps.Keys(failures)) {
		reasons = append(reasons, fmt.Errorf("broker %d: it cannot connect to broker %d: %s", b.ID, other, failures[other]))
	}
	return reasons
}

// linkFailures says, by broker, why the last attempt to connect has failed.
func (b *Broker) linkFailures() map[metadata.BrokerID]string {
	if b.Peers == nil {
		return nil
	}

	failures := map[metadata.BrokerID]string{}
	for _, peer := range b.Peers.Stats().Peers {
		for _, other := range b.View.Cluster().Brokers {
			if peer.Failure != "" && uint64(other.Replica) == peer.Replica {
				failures[other.ID] = peer.Failure
			}
		}
	}
	return failures
}

// stalledLinks names the brokers that small messages reach, and large ones do not.
func (b *Broker) stalledLinks() (to []metadata.BrokerID) {
	for _, other := range b.View.Cluster().Brokers {
		if b.Peers != nil && b.Peers.Link(uint64(other.Replica)) == transport.LinkStalled {
			to = append(to, other.ID)
		}
	}
	return to
}

// gains tells that a shard's replica is moving here, or that it is to get one more while this broker
// takes part in others: they are served as before, and clients need it for them.
func (b *Broker) gains(row *metadata.Shard, rows []*metadata.Shard) bool {
	if _, on := row.On(b.ID); on || row.Replacing == nil {
		return false
	}
	return !row.Replacing.Adds() || slices.ContainsFunc(rows, func(other *metadata.Shard) bool { return other.Has(b.Replica) })
}

// unbegun tells of a shard that no client misses. Metadata that were taken from a cut know of no
// leader either, but of snapshots.
func (b *Broker) unbegun(row *metadata.Shard) bool {
	_, stored := b.View.SnapshotPointer(row.ID)
	return b.View.Cluster().Unbegun(row) && !stored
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
	_, out := b.diskTroubles()
	if why := b.Store.Marker.Doubt(); why != nil {
		out = append(out, fmt.Sprintf("broker %d: it is not known whether %s is this cluster's store, and nothing is uploaded: %v", b.ID, b.Store.Uploads, why))
	}
	if b.Store.Uploads.Full() {
		out = append(out, fmt.Sprintf("broker %d: the bucket is full: %s", b.ID, archive.FullRemedy))
	}
	if err := object.CheckErr(b.Store.Uploads); err != nil && !errors.Is(err, object.ErrUnavailable) {
		out = append(out, fmt.Sprintf("broker %d: the store has not passed its self-check: %v", b.ID, err))
	}
	if s := b.Store.Schemas.Cached(); s != nil && s.Lost() > 0 {
		out = append(out, fmt.Sprintf("broker %d: %d entries of the schema registry's log are missing or damaged in the bucket, and their schemas are not served: "+
			"the broker's log names them; put them back from a backup, and restart it", b.ID, s.Lost()))
	}
	for _, remark := range b.Certs.Remarks() {
		out = append(out, fmt.Sprintf("broker %d: %s", b.ID, remark))
	}
	if err := b.Clients.Logins.KeysError(); err != nil {
		out = append(out, fmt.Sprintf("broker %d: %v, and tokens are refused until it does", b.ID, err))
	}
	if err := b.Store.Uploads.Err(); err != nil {
		out = append(out, fmt.Sprintf("broker %d: %v", b.ID, err))
	}
	if b.Leaders != nil {
		if n, live := b.Leaders.Connected(); n < live {
			out = append(out, fmt.Sprintf("broker %d: %d of %d brokers with shards respond: the others send no consumers here", b.ID, n, live))
		}
	}
	for _, o := range b.Replicas.Led() {
		if o.InSync().Stalled {
			out = append(out, fmt.Sprintf("broker %d: shard %d: acks=all waits, since a replica has fallen out of sync and that cannot be recorded in the object store: if this lasts more than some seconds, bring either back", b.ID, o.ID))
		}
		if len(o.InSync().Unrecorded) > 0 {
			out = append(out, fmt.Sprintf("broker %d: shard %d: acks=all continues without a replica, which the object store has yet to record: bring both back, or only the store if that replica is being moved", b.ID, o.ID))
		}
	}
	rows := b.View.Cluster().Replicas(b.Replica)
	for _, row := range rows {
		if b.gains(row, rows) {
			out = append(out, b.joining(row).Error())
		}
		if b.unbegun(row) {
			out = append(out, fmt.Sprintf("broker %d: shard %d was added and has not begun, for which it needs the object store and etcd; if that lasts, the log says why", b.ID, row.ID))
		}
	}
	if longest := b.Store.Sealing.Blocked(); longest > sayWithout {
		remark := fmt.Sprintf("broker %d: nothing has been uploaded to the object store for %v or longer: records are kept in the log, until it is full (time to full: %v)",
			b.ID, longest.Round(time.Second), b.Disk.Headroom.Forecast().TimeToFull.Round(time.Second))
		if why := b.Store.Uploads.Failure(); why != nil {
			remark += "; the last upload: " + strings.ReplaceAll(why.Error(), "\n", "; ")
		}
		out = append(out, remark)
	}
	if h := b.View.Health(); h.Full {
		out = append(out, fmt.Sprintf("broker %d: %s", b.ID, survey.EtcdFull))
	} else if age := h.Stale(time.Now()); age > 0 {
		age = min(age, time.Since(h.LastFull)).Round(time.Second)
		out = append(out, fmt.Sprintf("broker %d: the metadata store has not responded for %v: no topic can be created or changed", b.ID, age))
		if hosts := transport.UnresolvedHosts(); len(hosts) > 0 {
			out = append(out, fmt.Sprintf("broker %d: the last look-up of %s has failed: check the name servers (DNS), which etcd may need too", b.ID, strings.Join(hosts, ", ")))
		}
	}
	if err := b.Store.Reader.DiskError(); err != nil {
		out = append(out, fmt.Sprintf("broker %d: the cache on the disk is out of use, and old records are read from the store: check cold.disk.dir: %v", b.ID, err))
	}
	out = append(out, tableRemarks(b)...)
	if b.Etcd != nil {
		for _, warning := range b.Etcd.Warnings() {
			out = append(out, fmt.Sprintf("broker %d: %s", b.ID, warning))
		}
	}
	return out
}

// FallenBehind names the replicas that have been in sync, and are no longer. The broker stays ready, since
// clients need it for the shards that it leads. These are no Remarks, because status has them from the leaders.
func (b *Broker) FallenBehind() (lines []string) {
	for _, row := range b.View.Cluster().Replicas(b.Replica) {
		if o, ok := b.Replicas.Get(row.ID); ok && o.Follower.FellBehind() {
			lines = append(lines, fmt.Sprintf("broker %d: shard %d is out of sync here: ask `thermocline broker ok-to-stop` before you stop another broker", b.ID, row.ID))
		}
	}
	return lines
}

// joining tells that a replica of this broker is to take the place of a lost
// one and has not yet; nil when it takes part.
func (b *Broker) joining(row *metadata.Shard) error {
	p := row.Replacing
	if p == nil || p.New.ID != b.Replica || p.Old.ID == b.Replica {
		return nil
	}
	at := "waiting for the shard's leader to add it"
	if o, ok := b.Replicas.Get(row.ID); ok {
		if s := o.State().Status(); s.Index > 0 {
			at = fmt.Sprintf("catching up, at index %d", s.Index)
		}
	}
	if !b.View.Health().Healthy {
		at = "the change cannot end without the metadata store"
	}
	if !p.Adds() && p.Old.Broker != b.ID {
		return fmt.Errorf("broker %d: shard %d: its replica on broker %d is moving here: %s", b.ID, row.ID, p.Old.Broker, at)
	}
	if p.Adds() {
		return fmt.Errorf("broker %d: shard %d: replica %s is joining as one more: %s", b.ID, row.ID, b.Replica, at)
	}
	return fmt.Errorf("broker %d: shard %d: replica %s is joining in the place of %s, whose data directory is gone: %s",
		b.ID, row.ID, b.Replica, p.Old.ID, at)
}

// outside names the shards that still count on the data directory that this
// broker had before.
func (b *Broker) outside() (reasons []error) {
	for _, row := range b.View.Cluster().Shards {
		if r, ok := row.On(b.ID); ok && r.ID != b.Replica && row.Replacing == nil {
			reasons = append(reasons, fmt.Errorf("broker %d: shard %d: replica %s is gone with this broker's former data directory; the controller has yet to plan that %s takes its place",
				b.ID, row.ID, r.ID, b.Replica))
		}
	}
	return reasons
}

// readerReady tells whether a reader can serve what is in the store.
func (b *Broker) readerReady() error {
	if why := b.Store.Marker.Doubt(); why != nil {
		return fmt.Errorf("broker %d: the object store: %w", b.ID, why)
	}
	if n, _ := b.Leaders.Connected(); n == 0 {
		return fmt.Errorf("broker %d: no broker with shards responds at its peer listener", b.ID)
	}
	return nil
}

func (b *Broker) diskHangs() error {
	if d := b.Disk.Headroom.Hanging(); d > 0 {
		return fmt.Errorf("the disk of %s hangs: the log has waited for it for %v. Check the device and the kernel log; this broker resumes once it responds", b.Config.DataDir, d)
	}
	return nil
}

// diskTroubles says what is wrong with b's disk: what keeps a shard from being served
// here, and what does not.
func (b *Broker) diskTroubles() (blocking []error, remarks []string) {
	for _, t := range b.Disk.Repairer.Troubles() {
		if err := fmt.Errorf("broker %d: %v", b.ID, t); t.Blocked {
			blocking = append(blocking, err)
		} else {
			remarks = append(remarks, err.Error())
		}
	}
	if b.Disk.usage().VolumeFull {
		remarks = append(remarks, fmt.Sprintf("broker %d: the volume of %s "+survey.VolumeFull+" and keeps serving reads; free %v there, and it resumes by itself",
			b.ID, b.Config.DataDir, config.Bytes(3*b.Disk.Dir.Headroom())))
	}
	return blocking, remarks
}
