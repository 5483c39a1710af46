package storecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	stateVersion = 1
	// stateBytes is enough for most states, and stateBytesMax for any.
	stateBytes, stateBytesMax = 64 << 10, 64 << 20

	// anotherCopy is the remedy for a state that is lost. Only the copier knew up to where no segment was missing.
	anotherCopy = "Make a new copy in an empty place, and keep this one until that is whole: `thermocline restore` still reads it"
)

// StateKey is the key of the object that says how far a copy is.
func StateKey(cluster string) string { return format.FolderCopyState.In(cluster) }

func spareKey(cluster string) string { return format.FolderSpareCopyState.In(cluster) }

// PromotedKey is the key of the object that ends a copier for good.
func PromotedKey(cluster string) string { return format.FolderPromoted.In(cluster) }

// Point is how far a copy is whole.
type Point struct {
	// Checkpoint is the last one of this point, and Owner the life of the cluster that has written it.
	Checkpoint uint64 `json:"checkpoint"`
	Owner      string `json:"owner"`
	// CheckpointAt is its time, by the source's clock.
	CheckpointAt time.Time `json:"checkpoint_at"`
	// AsOf is a time, by the copier's clock, of which the copy has all that the source had.
	AsOf   time.Time        `json:"as_of"`
	Shards map[uint32]Reach `json:"shards"`
	// Schemas is the number of the last entry of the schema log. A copier of 0.3.0 leaves it out.
	Schemas uint64 `json:"schemas,omitempty"`
	// Tables has the version of each table, by its prefix. A copier of 0.3.0 leaves it out too.
	Tables map[string]int64 `json:"tables,omitempty"`
	// DeletedKeys has the names of the objects with those versions' recent deletions, as far as the source had them.
	DeletedKeys map[string][]string `json:"deleted_keys,omitempty"`
	// Since is a checkpoint from which on none was left out. Of those, the copy has all that were the newest at some time
	// within RecentMilli before CheckpointAt. A restore judges transactions by them. A copier of 0.3.0 leaves both out.
	Since       uint64 `json:"since,omitempty"`
	RecentMilli int64  `json:"recent_ms,omitempty"`
	// KeepMilli is the copier's Options.Keep, which outlasts a promotion. A copier of 0.3.0 leaves it out.
	KeepMilli int64 `json:"keep_ms,omitempty"`
	// UnsweptSince is set while the copier fails to delete what is older than that. A copier of 0.3.0 leaves it out.
	UnsweptSince time.Time `json:"unswept_since,omitzero"`
}

// Unswept is for how long the copier has failed to delete. It is 0 until two more sweeps were due, so that a short outage does not count.
func (p *Point) Unswept() time.Duration {
	if p == nil || p.UnsweptSince.IsZero() || time.Since(p.UnsweptSince) < 2*sweepEvery {
		return 0
	}
	return time.Since(p.UnsweptSince)
}

// Reach is how far the copy has a shard's segments.
type Reach struct {
	// Index is the last Raft index up to which none is missing.
	Index uint64 `json:"index"`
	// Term is the Raft term of the shard's snapshot in the point's checkpoint.
	Term uint64 `json:"term,omitempty"`
	// Listed is the last name that the source has listed.
	Listed string `json:"listed,omitempty"`
}

// Has tells whether a segment belongs to the point. Without a point all do.
func (p *Point) Has(segment format.Name) bool {
	return p == nil || segment.Number <= p.Shards[segment.Shard].Index
}

// check fails unless a copier can have written the point. The owner is empty in a cluster that the first release has founded.
func (p *Point) check() error {
	switch {
	case p.Checkpoint == 0:
		return errors.New("expected a checkpoint in each point, found none")
	case p.Shards == nil: // A cluster that waits for its brokers has none yet.
		return fmt.Errorf("expected shards in the point of checkpoint %d, found none", p.Checkpoint)
	case p.Schemas > math.MaxUint32:
		return fmt.Errorf("expected at most %d schemas, found %d", uint32(math.MaxUint32), p.Schemas)
	case p.RecentMilli < 0:
		return fmt.Errorf("expected a recent_ms of 0 or more, found %d", p.RecentMilli)
	}
	return nil
}

// State is the content of copy.json.
type State struct {
	V int `json:"v"`
	// Points are the oldest first. Segments are missing between each and the next.
	Points []Point `json:"points"`
	// Coming is a point whose checkpoints are being written. Announced has their checksums, by number.
	Coming    *Point            `json:"coming,omitempty"`
	Announced map[uint64]uint32 `json:"announced,omitempty"`
	// Continues tells that Coming takes the place of the last point, since no segment is missing between them.
	Continues bool `json:"continues,omitempty"`
}

// Newest is the copy's last point, or nil while the first copy is under way.
func (s *State) Newest() *Point {
	if len(s.Points) == 0 {
		return nil
	}
	return &s.Points[len(s.Points)-1]
}

// pointOf returns the point of a checkpoint, or nil if no copier has written that.
func (s *State) pointOf(c *format.Cut) *Point {
	covers := func(p Point) bool { return p.Owner == c.Owner && p.Checkpoint >= c.Number }
	if i := slices.IndexFunc(s.Points, covers); i >= 0 {
		return &s.Points[i]
	}
	if s.Coming != nil && covers(*s.Coming) {
		return s.Coming
	}
	return nil
}

// knows tells whether a point covers or announces a store's checkpoint. One that cannot be read is judged by its number.
func (s *State) knows(ctx context.Context, store object.Store, cluster string, number uint64) (bool, error) {
	head, err := archive.ReadHead(ctx, store, cluster, number)
	switch {
	case errors.Is(err, object.ErrNotFound): // A copier has taken it back.
		return true, nil
	case lost(err):
		return number <= s.last().Checkpoint, nil
	case err != nil:
		return false, err
	}
	return s.pointOf(head) != nil, nil
}

// last is the point that was written or announced last. It is empty if there is none.
func (s *State) last() *Point { return cmp.Or(s.Coming, s.Newest(), &Point{}) }

// stateKeys are those of the state's two objects, in the order in which they are written.
func stateKeys(cluster string) []string {
	return []string{spareKey(cluster), StateKey(cluster)}
}

// isLater tells whether a copier has written s after other. Either may be nil.
func (s *State) isLater(other *State) bool {
	if s == nil || other == nil {
		return s != nil
	}

	mine, theirs := s.last(), other.last()
	if order := cmp.Or(cmp.Compare(mine.Checkpoint, theirs.Checkpoint), mine.AsOf.Compare(theirs.AsOf)); order != 0 {
		return order > 0
	}
	return s.Coming == nil && (other.Coming != nil || mine.goesBeyond(theirs))
}

// ReadState reads how far a copy is, from the later of the state's two objects.
// The error wraps object.ErrNotFound if the store is no copy of the cluster.
func ReadState(ctx context.Context, store object.Store, cluster string) (*State, error) {
	spare, spareErr := readState(ctx, store, spareKey(cluster))
	if spareErr != nil && !lost(spareErr) {
		return nil, spareErr
	}
	state, err := readState(ctx, store, StateKey(cluster))

	switch {
	case err != nil && !lost(err):
		return nil, err
	case err != nil && spare == nil && !errors.Is(err, object.ErrNotFound):
		return nil, fmt.Errorf("%w. It has no intact spare, so nothing says how far the copy is whole. %s", err, anotherCopy)
	case err != nil && spare == nil:
		return nil, err
	case errors.Is(err, object.ErrNotFound):
		return loneSpare(ctx, store, cluster, spare, err)
	case spare.isLater(state):
		return spare, nil
	}
	return state, nil
}

// loneSpare returns the spare of a store without copy.json, or else missing. `store move` of 0.3.0 takes the spare
// along from a promoted store. It tells of an earlier life there, and nothing says that this store was promoted.
func loneSpare(ctx context.Context, store object.Store, cluster string, spare *State, missing error) (*State, error) {
	promoted, err := Promoted(ctx, store, cluster)
	if err != nil {
		return nil, err
	}
	if promoted {
		return spare, nil
	}

	newest, err := newestReadable(ctx, store, cluster)
	if err != nil {
		return nil, err
	}
	if newest != nil && newest.Owner != spare.last().Owner {
		return nil, missing
	}
	return spare, nil
}

// newestReadable returns the newest of a store's checkpoints that is not lost, without its rows, or nil.
func newestReadable(ctx context.Context, store object.Store, cluster string) (*format.Cut, error) {
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil {
		return nil, err
	}

	for _, cut := range cuts {
		head, err := archive.ReadHead(ctx, store, cluster, cut.Number)
		if !lost(err) {
			return head, err
		}
	}
	return nil, nil
}

func readWhole(ctx context.Context, store object.Store, key string) ([]byte, error) {
	var body []byte
	for size := stateBytes; len(body) == cap(body) && size <= stateBytesMax; size *= 4 {
		body = make([]byte, size)
		n, err := store.GetRange(ctx, key, 0, body)
		switch {
		case errors.Is(err, object.ErrRange):
			return nil, fmt.Errorf("%s: expected JSON, found an empty object: %w", key, format.ErrCorrupt)
		case errors.Is(err, object.ErrCorrupt):
			return nil, fmt.Errorf("%w: %w", err, format.ErrCorrupt)
		case err != nil:
			return nil, err
		}
		body = body[:n]
	}
	return body, nil
}

func readState(ctx context.Context, store object.Store, key string) (*State, error) {
	body, err := readIntact(ctx, store, key, readWhole)
	if err != nil {
		return nil, err
	}

	state := &State{}
	err = json.Unmarshal(body, state)
	switch {
	case state.V > stateVersion:
		return nil, fmt.Errorf("%s: version %d, this binary knows versions up to %d; upgrade it: %w", key, state.V, stateVersion, format.ErrVersion)
	case err != nil || state.V < 1:
		return nil, fmt.Errorf("%s: expected JSON with a version, found %.40q: %w", key, body, format.ErrCorrupt)
	}

	points := slices.Clip(state.Points)
	if state.Coming != nil {
		points = append(points, *state.Coming)
	}
	for _, p := range points {
		if err := p.check(); err != nil {
			return nil, fmt.Errorf("%s: %w: %w", key, err, format.ErrCorrupt)
		}
	}
	return state, nil
}

// ReadLimit returns the point beyond which a restore from a checkpoint must not look, since the copier
// may have been cut off there. It is nil if the store is no copy, or a cluster has written the checkpoint into it.
func ReadLimit(ctx context.Context, store object.Store, c *format.Cut) (*Point, error) {
	state, err := ReadState(ctx, store, c.Cluster)
	if errors.Is(err, object.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return state.pointOf(c), nil
}

// Finished takes out of a store's checkpoints, the newest first, those of a round that was cut off before its last one.
func Finished(ctx context.Context, store object.Store, cluster string, cuts []archive.CutInfo) ([]archive.CutInfo, error) {
	state, err := ReadState(ctx, store, cluster)
	if errors.Is(err, object.ErrNotFound) {
		return cuts, nil
	}
	if err != nil || state.Coming == nil || len(cuts) == 0 || cuts[0].Number >= state.Coming.Checkpoint {
		return cuts, err
	}

	// A cluster that was restored from the copy goes on with the same numbers.
	newest, err := archive.ReadHead(ctx, store, cluster, cuts[0].Number)
	if err != nil || newest.Owner != state.Coming.Owner {
		return cuts, err
	}

	return slices.DeleteFunc(slices.Clone(cuts), func(c archive.CutInfo) bool {
		_, announced := state.Announced[c.Number]
		return announced
	}), nil
}

// Promoted tells whether a store has the object that ends the cluster's copier.
func Promoted(ctx context.Context, store object.Store, cluster string) (bool, error) {
	return exists(ctx, store, PromotedKey(cluster))
}

func writeState(ctx context.Context, store object.Store, cluster string, state *State) error {
	state.V = stateVersion
	if state.Coming != nil { // The round's last write follows at once.
		return WriteJSON(ctx, store, StateKey(cluster), state)
	}

	for _, key := range stateKeys(cluster) {
		if err := WriteJSON(ctx, store, key, state); err != nil {
			return err
		}
	}
	return nil
}
