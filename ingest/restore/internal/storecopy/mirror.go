package storecopy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/insync"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// This file copies the objects that no checkpoint refers to, by their names.

// replacedBytesMax is more than any object has that brokers replace.
const replacedBytesMax = 1 << 20

// guardEvery is after how many schema entries a copier looks for a promotion again. A backlog of them can take minutes.
const guardEvery = 16

// copyRest copies the schema log, and the in-sync records if shards have changed. A restore reads those for their terms.
func (r *round) copyRest(ctx context.Context, changed bool) error {
	r.transfer.empty = false
	if err := r.copySchemas(ctx); err != nil {
		return err
	}

	if changed {
		return r.mirrorRecords(ctx, insync.Prefix(r.cluster))
	}
	return nil
}

// copySchemas copies the new entries of the schema log one after the other, so that the copy has no hole in it.
func (r *round) copySchemas(ctx context.Context) error {
	prefix := schemalog.EntriesPrefix(r.cluster)
	first := r.schemasAfter == ""
	if first {
		err := r.o.To.List(ctx, prefix, "", func(i object.Info) bool {
			if schemalog.EntryNumber(r.cluster, i.Key) != 0 {
				r.schemasAfter = i.Key
			}
			return true
		})
		if err != nil {
			return fmt.Errorf("the destination %s: %w", r.o.To, err)
		}
	}

	// New records must not arrive before their schemas.
	source := r.polled()
	if r.hasNewSegments() {
		source = r.o.From
	}

	var fresh []uint64
	err := source.List(ctx, prefix, r.schemasAfter, func(i object.Info) bool {
		if number := schemalog.EntryNumber(r.cluster, i.Key); number != 0 {
			fresh = append(fresh, number)
		}
		return true
	})

	// A later round lists again, but this one may be the only one.
	if err == nil && first && len(fresh) == 0 {
		fresh, err = schemalog.EntriesAfter(ctx, r.o.From, r.cluster, schemalog.EntryNumber(r.cluster, r.schemasAfter))
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	if len(fresh) > 0 || r.apart {
		if err := r.guard(ctx); err != nil {
			return err
		}
		if err := r.checkSchemasAgree(ctx, prefix); err != nil {
			return err
		}
	}

	for i, number := range fresh {
		if i%guardEvery == guardEvery-1 {
			if err := r.guard(ctx); err != nil {
				return err
			}
		}
		if err := copySchema(ctx, r.Copier, number); err != nil {
			return err
		}
	}

	// An empty log is not listed again.
	r.schemasAfter = max(r.schemasAfter, prefix)
	r.next.Schemas = max(r.next.Schemas, schemalog.EntryNumber(r.cluster, r.schemasAfter))
	if len(fresh) == 0 {
		return nil
	}
	_, err = r.mirror(ctx, format.FolderSchemaPacks.In(r.cluster))
	return err
}

// copySchema copies the next entry that the source lists.
func copySchema(ctx context.Context, c *Copier, number uint64) error {
	if next := schemalog.EntryNumber(c.cluster, c.schemasAfter) + 1; next < number {
		if err := c.accept(&lossError{schemalog.EntryKey(c.cluster, next), object.ErrNotFound}); err != nil {
			return err
		}
	}

	it := schemaItem(c.cluster, number)
	it.createOnly = true

	// A damaged entry that is accepted comes as it is, so that no later round meets it again.
	err := c.transfer.copy(ctx, it)
	if err != nil && c.accept(err) == nil {
		it.check = nil
		err = c.transfer.copy(ctx, it)
	}

	// A promotion copies the same entries as a copier that has yet to notice it.
	if errors.Is(err, object.ErrExists) {
		if alike, failed := isAlike(ctx, c.o.From, c.o.To, it.key); alike || failed != nil {
			err = failed
		}
	}

	if err == nil {
		c.schemasAfter = it.key
	}
	return c.accept(err)
}

func schemaItem(cluster string, number uint64) item {
	check := checkBytes(func(body []byte) error { return schemalog.CheckEntry(body, number) })
	return item{key: schemalog.EntryKey(cluster, number), size: unknownSize, check: check}
}

// checkSchemasAgree compares the copy's last entry with the source's. A restored source may have lost entries, and used their numbers again.
func (r *round) checkSchemasAgree(ctx context.Context, prefix string) error {
	if r.schemasAfter <= prefix {
		return nil
	}

	copied, err := readSmall(ctx, r.o.To, r.schemasAfter)
	if err != nil && !lost(err) {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}
	original, err := readSmall(ctx, r.o.From, r.schemasAfter)
	if err != nil && !lost(err) {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	if len(copied) > 0 && bytes.Equal(copied, original) {
		return nil
	}
	if len(copied) < replacedBytesMax && schemalog.CheckEntry(copied, schemalog.EntryNumber(r.cluster, r.schemasAfter)) != nil {
		return fmt.Errorf("the destination %s: %s is missing or damaged, which `thermocline store copy --verify` copies again", r.o.To, r.schemasAfter)
	}
	return fmt.Errorf("the source %s has lost or changed %s, so its schemas differ from the copy's. Keep this copy, and begin another in an empty place: %w",
		r.o.From, r.schemasAfter, ErrRefused)
}

// readSmall reads an object, or the first replacedBytesMax of it, with one request.
func readSmall(ctx context.Context, store object.Store, key string) ([]byte, error) {
	body := make([]byte, replacedBytesMax)
	n, err := store.GetRange(ctx, key, 0, body)
	return body[:n], err
}

// replaced tells the objects that change under their name.
func replaced(key string) bool { return format.LayoutOf(key).Handling == format.Replaced }

// mirrorRecords mirrors a small folder in which each new object takes the place of earlier ones.
func (r *round) mirrorRecords(ctx context.Context, prefix string) error {
	outdated, err := r.mirror(ctx, prefix)
	if err != nil {
		return err
	}
	return r.removeOwn(ctx, outdated)
}

// mirror copies the objects of a small folder that the copy lacks. It returns those that only the copy has,
// unless the source has none, or one has left it meanwhile.
func (r *round) mirror(ctx context.Context, prefix string) (outdated []string, err error) {
	g, within := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	var vanished atomic.Bool
	empty := true

	err = r.compare(within, prefix, func(original, copied *object.Info) error {
		if original == nil {
			outdated = append(outdated, copied.Key)
			return nil
		}

		empty = false
		if differs(original, copied) {
			g.Go(func() error {
				err := r.transfer.copy(within, item{key: original.Key, size: unknownSize})
				if hasVanished(err) {
					vanished.Store(true)
					return nil
				}
				return r.accept(err)
			})
		}
		return nil
	})

	if err = cmp.Or(g.Wait(), err); err != nil || empty || vanished.Load() {
		return nil, err
	}
	return outdated, nil
}

// hasVanished tells that the source has deleted an object which it had listed.
func hasVanished(err error) bool {
	var loss *lossError
	return errors.As(err, &loss) && errors.Is(loss.cause, object.ErrNotFound)
}

// differs tells whether an object of the source is to be copied.
func differs(original, copied *object.Info) bool {
	return copied == nil || copied.Size != original.Size || replaced(original.Key)
}

// compare reads the listings of both stores side by side, and calls fn for each key. It passes nil for the store that lacks it.
func (c *Copier) compare(ctx context.Context, prefix string, fn func(original, copied *object.Info) error) error {
	next, stop := iter.Pull2(listing(ctx, c.o.To, prefix))
	defer stop()
	ahead, failure, more := next()

	// upTo passes the copy's keys on that sort before one of the source's, or all that are left.
	upTo := func(original *object.Info) error {
		for ; failure == nil && more && (original == nil || ahead.Key < original.Key); ahead, failure, more = next() {
			if err := fn(nil, new(ahead)); err != nil {
				return err
			}
		}
		return failure
	}

	for original, err := range listing(ctx, c.o.From, prefix) {
		if err == nil {
			err = upTo(&original)
		}
		if err != nil {
			return err
		}

		var copied *object.Info
		if more && ahead.Key == original.Key {
			copied = new(ahead)
			ahead, failure, more = next()
		}
		if err := fn(&original, copied); err != nil {
			return err
		}
	}
	return upTo(nil)
}

// listing yields the objects below a prefix, and last an error if there is one.
func listing(ctx context.Context, store object.Store, prefix string) iter.Seq2[object.Info, error] {
	return func(yield func(object.Info, error) bool) {
		wanted := true
		err := store.List(ctx, prefix, "", func(i object.Info) bool {
			wanted = yield(i, nil)
			return wanted
		})
		if err != nil && wanted {
			yield(object.Info{}, fmt.Errorf("%s: %w", store, err))
		}
	}
}
