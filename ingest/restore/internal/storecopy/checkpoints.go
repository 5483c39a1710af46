package storecopy

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// checkpointsBytes bounds the checkpoints of one round, which wait in memory. Older ones are left out.
	checkpointsBytes = 64 << 20
	crcBytes         = 4
	// claimSuffix ends the key of the object that says that a restored cluster was founded from a checkpoint.
	claimSuffix = ".founded"
)

// checkpoint is one of the source's, on its way into the copy.
type checkpoint struct {
	*format.Cut // without its rows
	body        []byte
	shards      []metadata.ShardID
	// restored is how its life of the cluster began.
	restored metadata.Restoration
	// tables are the prefixes of those that outlive their topics' records.
	tables []string
	// manifests are those of its snapshots.
	manifests map[format.Name]*format.Manifest
}

// checksumOf tells checkpoints of one number apart. The CRC of a whole object that ends with its own CRC is a constant.
func checksumOf(body []byte) uint32 {
	return binary.LittleEndian.Uint32(body[len(body)-crcBytes:])
}

// tiered is the last Raft index of a shard that the checkpoint's snapshot has a segment of.
func (c *checkpoint) tiered(id uint32) uint64 {
	s, ok := c.Snapshot(id)
	if !ok {
		return partition.BootstrapIndex
	}
	return max(c.manifests[s.Object].TieredIndex, partition.BootstrapIndex)
}

func (r *round) newest() *checkpoint { return r.fresh[len(r.fresh)-1] }

// readCheckpoints reads the checkpoints that the copy lacks, as far as they are of the newest one's life.
func (r *round) readCheckpoints(ctx context.Context) error {
	listed, err := r.listCheckpoints(ctx)
	if err != nil {
		return err
	}

	if r.last != nil {
		r.passedOver = r.last.Checkpoint
	}

	r.read.checkpoints = map[object.Info]*checkpoint{}
	left := int64(checkpointsBytes)
	for _, info := range slices.Backward(listed) {
		if left -= info.Size; left < 0 && len(r.fresh) > 0 {
			r.passedOver, _ = format.ParseCutKey(r.cluster, info.Key) // The listing has only checkpoints.
			break
		}

		c, err := r.readCheckpoint(ctx, info)
		if lost(err) && len(r.fresh) > 0 {
			continue
		}
		if errors.Is(err, object.ErrNotFound) {
			return errExpired
		}
		if err != nil {
			return fmt.Errorf("the source %s: %w", r.o.From, err)
		}
		if len(r.fresh) > 0 && c.Owner != r.fresh[0].Owner {
			break
		}
		r.fresh, r.read.checkpoints[info] = append(r.fresh, c), c
	}
	slices.Reverse(r.fresh)

	if r.last == nil || len(r.fresh) == 0 || r.newest().Owner == r.last.Owner {
		return nil
	}
	return checkNewLifeHasAll(ctx, r)
}

// checkNotReplaced refuses a source whose site has been replaced, because its copy would look fresh for ever.
// A first copy of it is allowed, and dated by the promotion. It returns the time as of which the round copies.
func checkNotReplaced(ctx context.Context, r *round, began time.Time) (asOf time.Time, _ error) {
	if r.o.Promoting || r.last == nil && len(r.fresh) == 0 {
		return began, nil
	}

	newest := &format.Cut{Cluster: r.cluster}
	if len(r.fresh) > 0 {
		newest = r.newest().Cut
	} else {
		newest.Owner, newest.Number = r.last.Owner, r.last.Checkpoint
	}

	h, err := readHandover(ctx, r.o.From, r.cluster, newest.Owner, false)
	if err != nil {
		return began, fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	if !h.Final() {
		return began, nil
	}

	if r.last == nil {
		if err := r.copyHandover(ctx, h, newest.Owner); err != nil {
			return began, err
		}
	}

	// A copy that is being promoted has the same handover.
	limit, err := ReadLimit(ctx, r.o.From, newest)
	switch {
	case err != nil:
		return began, fmt.Errorf("the source %s: %w", r.o.From, err)
	case limit != nil:
		return began, nil
	case r.last == nil:
		return h.At, nil
	}

	// The source may be the promoted site itself, whose checkpoints have not passed the copy's yet.
	promotedThere, err := h.DecidedIn(ctx, r.o.From, r.cluster, newest.Owner)
	if err != nil {
		return began, fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	if promotedThere && len(r.fresh) == 0 {
		return h.At, historiesDiffer(r)
	}

	// That site may be this copy, which is no source for itself.
	if err := r.checkFence(ctx); err != nil {
		return h.At, err
	}
	return h.At, fmt.Errorf("the source %s was replaced at %s by the site with the store %s. Give that as --from: %w",
		r.o.From, h.At.UTC().Format(time.RFC3339), h.Store, ErrRefused)
}

// copyHandover lets a promotion of the new copy know of the site that has replaced its source.
func (r *round) copyHandover(ctx context.Context, h *Handover, owner string) error {
	r.o.Say("WARNING: the source's site was replaced at %s by the one with the store %s, so this copy is no backup of the cluster. "+
		"To promote it takes --force", h.At.UTC().Format(time.RFC3339), h.Store)

	if err := h.WriteOver(ctx, r.o.To, r.cluster, owner); err != nil {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}
	return nil
}

// listCheckpoints lists the source's checkpoints after the copy's newest, and notes the claims among them.
func (r *round) listCheckpoints(ctx context.Context) (listed []object.Info, err error) {
	var have uint64
	if r.last != nil {
		have = r.last.Checkpoint
	}

	var highest uint64
	var numbers []archive.CutInfo
	err = r.polled().List(ctx, format.CutPrefix(r.cluster), r.before(have), func(i object.Info) bool {
		if strings.HasSuffix(i.Key, claimSuffix) && i.Key > r.claim {
			r.claims = append(r.claims, i)
		}

		number, err := format.ParseCutKey(r.cluster, i.Key)
		if err == nil && number > have {
			listed = append(listed, i)
			numbers = append(numbers, archive.CutInfo{Number: number})
		}
		r.lastUnchanged = r.lastUnchanged || number == have && i == r.newestListed
		highest = max(highest, number)
		return true
	})

	switch {
	case err != nil:
		return nil, fmt.Errorf("the source %s: %w", r.o.From, err)
	case highest == 0 && have == 0:
		return nil, fmt.Errorf("the source %s has no checkpoint: brokers write the first within a minute of their start", r.o.From)
	case highest < have:
		return nil, fmt.Errorf("the source %s lacks checkpoint %d and all later ones: it was emptied, or is older than the copy. The copy stays as it is", r.o.From, have)
	}

	// A source that is a copy itself may have been cut off.
	if len(listed) > 0 && !r.live {
		slices.Reverse(numbers)
		if numbers, err = Finished(ctx, r.o.From, r.cluster, numbers); err != nil {
			return nil, fmt.Errorf("the source %s: %w", r.o.From, err)
		}
		if listed = listed[:len(numbers)]; len(listed) == 0 && have == 0 {
			return nil, fmt.Errorf("the source %s is a copy whose first round has not ended", r.o.From)
		}
	}

	if len(listed) > 0 {
		r.newestListed = listed[len(listed)-1]
	}
	return listed, nil
}

// copyClaims keeps brokers that are pointed at the copy from founding the restored cluster once more.
// The source must have been accepted: another history's claim would keep the copy's own promotion from being founded.
func copyClaims(ctx context.Context, r *round) error {
	for _, claim := range r.claims {
		if err := r.transfer.copy(ctx, item{key: claim.Key, size: claim.Size}); err != nil {
			return err
		}
		r.claim = claim.Key
	}
	return nil
}

func (r *round) readCheckpoint(ctx context.Context, info object.Info) (*checkpoint, error) {
	if c := r.outdated.checkpoints[info]; c != nil {
		return c, nil
	}

	body := make([]byte, info.Size)
	if err := r.transfer.read(ctx, info.Key, 0, body); err != nil {
		return nil, err
	}

	cut, err := format.ParseCut(body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", info.Key, err)
	}
	if format.CutKey(cut.Cluster, cut.Number) != info.Key {
		return nil, fmt.Errorf("%s: found checkpoint %d of cluster %s: %w", info.Key, cut.Number, cut.Cluster, format.ErrCorrupt)
	}

	rows := archive.Rows(cut)
	cluster, err := metadata.CutCluster(rows)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", info.Key, err)
	}
	shards, err := metadata.CutShards(rows)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", info.Key, err)
	}

	tables, err := outlivingTables(cut)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", info.Key, err)
	}

	cut.Rows = nil
	return &checkpoint{Cut: cut, body: body, shards: shards, restored: cluster.Restored, tables: tables}, nil
}

// copySnapshots copies those of the fresh checkpoints, and leaves out the older checkpoints that lack one.
func (r *round) copySnapshots(ctx context.Context) error {
	var mu sync.Mutex
	manifests := map[format.Name]*format.Manifest{}
	losses := map[format.Name]error{}

	g, within := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	begun := map[format.Name]bool{}
	for _, c := range slices.Backward(r.fresh) {
		for _, s := range c.Snapshots {
			if begun[s.Object] {
				continue
			}
			begun[s.Object] = true

			g.Go(func() error {
				m, err := r.copySnapshot(within, s.Object)

				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					manifests[s.Object] = m
				} else if errors.Is(err, ErrLoss) {
					losses[s.Object], err = err, nil
				}
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}

	r.arrived = manifests

	var whole []*checkpoint
	for _, c := range r.fresh {
		var loss error
		c.manifests = map[format.Name]*format.Manifest{}
		for _, s := range c.Snapshots {
			c.manifests[s.Object] = manifests[s.Object]
			loss = errors.Join(loss, losses[s.Object])
		}

		if loss == nil {
			whole = append(whole, c)
		} else if c == r.newest() {
			return r.explain(ctx, loss)
		}
	}
	r.fresh = whole
	return nil
}

// copySnapshot copies a snapshot unless the copy has it, and returns its manifest.
func (r *round) copySnapshot(ctx context.Context, name format.Name) (*format.Manifest, error) {
	if m := cmp.Or(r.manifests[name], r.arrived[name]); m != nil {
		return m, nil
	}
	if !r.transfer.empty {
		m, err := archive.LoadManifest(ctx, r.o.To, r.cluster, name)
		if err == nil || errors.Is(err, object.ErrUnavailable) {
			return m, err
		}
	}

	var m *format.Manifest
	check := func(body object.Body, _ uint32) (err error) {
		m, err = checkSnapshot(body, r.cluster, name)
		return err
	}
	err := r.transfer.copy(ctx, item{key: r.key(name.Key()), size: unknownSize, check: check})
	return m, err
}

// checkSnapshot verifies all of a snapshot, and returns its manifest.
func checkSnapshot(body io.ReaderAt, cluster string, name format.Name) (*format.Manifest, error) {
	_, image, err := archive.ReadSnapshot(body, cluster, name.Key())
	if err != nil {
		return nil, err
	}
	m, err := partition.ReadManifest(name.Shard, image)
	if err != nil {
		return nil, err
	}

	_, err = io.Copy(io.Discard, image)
	return m, err
}

// explain says why the newest fresh checkpoint lacks an object.
func (r *round) explain(ctx context.Context, loss error) error {
	number := r.newest().Number
	if err := r.checkKept(ctx, number); err != nil {
		return err
	}
	return fmt.Errorf("checkpoint %d is not copied, since it would restore with a gap: %w", number, loss)
}

// checkKept fails if the source has let go of a checkpoint. Until then it deletes nothing that a restore from it needs.
func (c *Copier) checkKept(ctx context.Context, number uint64) error {
	_, err := c.o.From.Head(ctx, format.CutKey(c.cluster, number))
	if errors.Is(err, object.ErrNotFound) {
		return errExpired
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", c.o.From, err)
	}
	return nil
}

// plan sets the round's point, with each shard as far as the copy has it.
func (r *round) plan(began time.Time) {
	shards := map[uint32]Reach{}
	if r.last != nil {
		r.next = *r.last
		maps.Copy(shards, r.last.Shards)
	}
	r.next.AsOf, r.next.Shards = began.UTC(), shards
	if len(r.fresh) == 0 {
		return
	}

	newest := r.newest()
	r.next.Checkpoint, r.next.Owner = newest.Number, newest.Owner
	r.next.CheckpointAt = time.UnixMilli(newest.UnixMilli).UTC()
	r.apart = r.last == nil || r.last.Owner != newest.Owner

	// If the source's clock was set back, checkpoints that have long been thinned out would count as recent.
	if !r.apart && r.last.CheckpointAt.Sub(r.next.CheckpointAt).Milliseconds() > r.recentMilli()/2 {
		r.next.Since = newest.Number
	}

	add := func(id uint32) {
		if _, known := shards[id]; !known {
			shards[id] = Reach{Index: partition.BootstrapIndex}
		}
	}
	for _, id := range newest.shards {
		add(uint32(id))
	}
	for _, s := range newest.Snapshots {
		add(s.Object.Shard)

		reach := shards[s.Object.Shard]
		reach.Term = s.Term
		shards[s.Object.Shard] = reach
	}
}

// checkKnowsShards fails if the source has records, and its checkpoints are all from before it had shards.
// The round would find no segments to copy, and call the copy fresh.
func (r *round) checkKnowsShards(ctx context.Context) error {
	if len(r.next.Shards) > 0 {
		return nil
	}

	for _, err := range listing(ctx, r.o.From, format.Prefix(r.cluster, format.KindSegment)) {
		if err != nil {
			return fmt.Errorf("the source %s: %w", r.o.From, err)
		}
		return fmt.Errorf("the source %s has no checkpoint for its records yet: brokers write that within a minute", r.o.From)
	}
	return nil
}

func (r *round) hasNewSnapshots() bool {
	isNew := func(s format.CutSnapshot) bool { return r.manifests[s.Object] == nil }
	return len(r.fresh) > 0 && slices.ContainsFunc(r.newest().Snapshots, isNew)
}
