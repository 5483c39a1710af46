package storecopy

import (
	"cmp"
	"context"
	"strings"

	"thermocline/tiering/object"
)

// A promotion records how far it has the life that it replaces. These records go along into each copy. So if site A
// was replaced by B, and B by C, then C can still fence A, and say what only A has.

// EndsKey is the key of that record.
func EndsKey(cluster, owner string) string { return HandoverKey(cluster, owner) + endsSuffix }

const endsSuffix = ".ends"

// ReplacedOwners lists the lives of which a store has such a record.
func ReplacedOwners(ctx context.Context, store object.Store, cluster string) (owners []string, _ error) {
	prefix := HandoversPrefix(cluster)

	for info, err := range listing(ctx, store, prefix) {
		if err != nil {
			return nil, err
		}
		if owner, isEnds := strings.CutSuffix(strings.TrimPrefix(info.Key, prefix), endsSuffix); isEnds {
			owners = append(owners, owner)
		}
	}
	return owners, nil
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
	owners, err := ReplacedOwners(ctx, r.o.To, r.cluster)
	if err != nil {
		return err
	}

	var keys []string
	for _, owner := range owners {
		keys = append(keys, EndsKey(r.cluster, owner))
	}
	return r.removeOwn(ctx, keys)
}

func copyEnds(ctx context.Context, r *round) error {
	owners, err := ReplacedOwners(ctx, r.o.From, r.cluster)
	if err != nil {
		return err
	}

	// The source may be a copy whose promotion has not ended.
	var keys []string
	for _, owner := range owners {
		if owner != cmp.Or(r.next.Owner, FirstOwner) {
			keys = append(keys, EndsKey(r.cluster, owner))
		}
	}

	_, err = CopyObjects(ctx, r.o.From, r.o.To, keys)
	return err
}
