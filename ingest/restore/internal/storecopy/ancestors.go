package storecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// A promotion records how far it has the life that it replaces. These records go along into each copy. So if site A
// was replaced by B, and B by C, then C can still fence A, and say what only A has.

// EndsKey is the key of that record.
func EndsKey(cluster, owner string) string { return HandoverKey(cluster, owner) + endsSuffix }

const endsSuffix = ".ends"

// ReplacedOwners lists the lives of which a store has such a record.
func ReplacedOwners(ctx context.Context, store object.Store, cluster string) ([]string, error) {
	return ownersWith(ctx, store, cluster, endsSuffix)
}

// ToldOwners lists the lives for which a store has a Handover, or its spare.
func ToldOwners(ctx context.Context, store object.Store, cluster string) ([]string, error) {
	owners, err := ownersWith(ctx, store, cluster, "", finalSuffix)
	slices.Sort(owners)
	return slices.Compact(owners), err
}

// ownersWith lists the owners whose HandoverKey exists with one of some suffixes. No owner has a dot.
func ownersWith(ctx context.Context, store object.Store, cluster string, suffixes ...string) (owners []string, _ error) {
	prefix := HandoversPrefix(cluster)

	for info, err := range listing(ctx, store, prefix) {
		if err != nil {
			return nil, err
		}
		if name := strings.TrimPrefix(info.Key, prefix); slices.Contains(suffixes, path.Ext(name)) {
			owners = append(owners, strings.TrimSuffix(name, path.Ext(name)))
		}
	}
	return owners, nil
}

// LastReplaced returns the life that a store's own last promotion has replaced, or "". A move takes that decision along, and a copy does not.
func LastReplaced(ctx context.Context, store object.Store, cluster string) (last string, _ error) {
	replaced, err := ReplacedOwners(ctx, store, cluster)
	if err != nil || len(replaced) == 0 {
		return "", err
	}

	var lastToken uint64
	for info, err := range listing(ctx, store, HandoversPrefix(cluster)) {
		if err != nil {
			return "", err
		}

		owner, suffix, _ := strings.Cut(path.Base(info.Key), ".")
		token, notDecision := strconv.ParseUint(suffix, 10, 64)
		if notDecision == nil && token > lastToken && slices.Contains(replaced, owner) {
			last, lastToken = owner, token
		}
	}
	return last, nil
}

// ReadEnds decodes a record.
func ReadEnds(ctx context.Context, store object.Store, key string, into any) error {
	body, err := readIntact(ctx, store, key, readEndsBytes)
	if err == nil && json.Unmarshal(body, into) != nil {
		return fmt.Errorf("%s: expected JSON, found %.40q: %w", key, body, format.ErrCorrupt)
	}
	return err
}

func readEndsBytes(ctx context.Context, store object.Store, key string) ([]byte, error) {
	info, err := store.Head(ctx, key)
	if err != nil {
		return nil, err
	}
	if err := checkEndsSize(info.Size); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}

	body := make([]byte, info.Size)
	n, err := store.GetRange(ctx, key, 0, body)
	return body[:n], err
}

func checkEndsSize(size int64) error {
	const bytesMax = 128 << 20 // It is enough for millions of partitions.

	if size == 0 || size > bytesMax {
		return fmt.Errorf("expected 1 to %d bytes, found %d: %w", bytesMax, size, format.ErrCorrupt)
	}
	return nil
}

// commitWithEnds commits a round. The records hold for one life of the source, since a restore lowers them.
// So the copy has none while it goes from one life to the next.
func commitWithEnds(ctx context.Context, r *round, opened bool) error {
	newLife := r.last == nil || r.last.Owner != r.next.Owner
	if newLife {
		if err := removeEnds(ctx, r); err != nil {
			return err
		}
	}

	if err := r.commit(ctx); err != nil || !newLife && !opened {
		return err
	}
	return copyEnds(ctx, r)
}

func removeEnds(ctx context.Context, r *round) error {
	keys, err := earlierEnds(ctx, r.o.To, r.cluster, r.next.Owner)
	if err != nil {
		return err
	}
	return r.removeOwn(ctx, keys)
}

func copyEnds(ctx context.Context, r *round) error {
	keys, err := earlierEnds(ctx, r.o.From, r.cluster, r.next.Owner)
	if err != nil {
		return err
	}

	// A damaged one does not stop the backup, nor replace what the copy has.
	for _, key := range keys {
		if err := r.transfer.copy(ctx, endsItem(key)); errors.Is(err, ErrLoss) {
			r.o.Say("%v. Only a comparison with an earlier site needs it", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func endsItem(key string) item {
	isJSON := checkBytes(func(body []byte) error {
		if _, err := checkOwnChecksum(body); err != nil {
			return err
		}
		return json.Unmarshal(body, &struct{}{})
	})

	check := func(body object.Body, crc uint32) error {
		if err := checkEndsSize(body.Size()); err != nil {
			return err
		}
		return isJSON(body, crc)
	}
	return item{key: key, size: unknownSize, check: check}
}

// mendEnds checks the records that the source has. No restore needs them, so no inventory lists them.
func (v *verifier) mendEnds(ctx context.Context, point *Point) error {
	keys, err := earlierEnds(ctx, v.o.From, v.cluster, point.Owner)
	if err != nil {
		return err
	}

	for _, key := range keys {
		original, err := v.o.From.Head(ctx, key)
		if err != nil && !lost(err) {
			return fmt.Errorf("the source %s: %w", v.o.From, err)
		}

		it := endsItem(key)
		if err == nil {
			it.size, it.crc, it.hasCRC = original.Size, original.CRC32C, original.HasCRC
		}

		if _, err := v.audit.checkObject(ctx, it); err != nil {
			return err
		}
	}
	return nil
}

// mendMovedEnds checks that a cluster's new store has an intact record for each one in its old store.
func mendMovedEnds(ctx context.Context, a *audit) error {
	owners, err := ReplacedOwners(ctx, a.other, a.cluster)
	if err != nil {
		return fmt.Errorf("%s: %w", a.other, err)
	}

	for _, owner := range owners {
		it := endsItem(EndsKey(a.cluster, owner))

		// One that the old store has lost is no reason to keep that store.
		var damage *lossError
		if err = a.transfer.checkOnly(ctx, it); err == nil {
			_, err = a.checkObject(ctx, it)
		}
		if err != nil && !errors.As(err, &damage) {
			return err
		}
	}
	return nil
}

// DropStaleEnds comes before a copy is promoted. A copier of 0.3.0 has not kept the records up to date.
func DropStaleEnds(ctx context.Context, store object.Store, cluster string, point *Point) error {
	if point.RecentMilli != 0 {
		return nil
	}

	keys, err := earlierEnds(ctx, store, cluster, point.Owner)
	if err != nil || len(keys) == 0 {
		return err
	}
	return remove(ctx, store, keys)
}

// earlierEnds returns the keys of a store's records. One for its present owner is of a promotion that has not ended.
func earlierEnds(ctx context.Context, store object.Store, cluster, present string) (keys []string, _ error) {
	owners, err := ReplacedOwners(ctx, store, cluster)
	for _, owner := range owners {
		if owner != cmp.Or(present, FirstOwner) {
			keys = append(keys, EndsKey(cluster, owner))
		}
	}
	return keys, err
}
