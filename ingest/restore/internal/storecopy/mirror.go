package storecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/insync"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file copies the objects that no checkpoint refers to, by their names.

// replacedBytesMax is more than any object has that brokers replace.
const replacedBytesMax = 1 << 20

// copyRest copies the schema log, and the in-sync records if shards have changed. A restore reads those for their terms.
func (r *round) copyRest(ctx context.Context, changed bool) error {
	r.transfer.empty = false
	if err := r.copySchemas(ctx); err != nil {
		return err
	}

	if r.o.Everything {
		return r.copyEverything(ctx)
	}
	if changed {
		return r.mirrorRecords(ctx, insync.Prefix(r.cluster))
	}
	return nil
}

// copySchemas copies the new entries of the schema log one after the other, so that the copy has no hole in it.
func (r *round) copySchemas(ctx context.Context) error {
	prefix := r.key("schemas/entries/")
	if r.schemasAfter == "" {
		err := r.o.To.List(ctx, prefix, "", func(i object.Info) bool {
			r.schemasAfter = i.Key
			return true
		})
		if err != nil {
			return fmt.Errorf("the destination %s: %w", r.o.To, err)
		}
	}

	var fresh []object.Info
	err := r.o.From.List(ctx, prefix, r.schemasAfter, func(i object.Info) bool {
		fresh = append(fresh, i)
		return true
	})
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

	for _, entry := range fresh {
		if err := r.transfer.copy(ctx, item{key: entry.Key, size: unknownSize, createOnly: true}); err != nil {
			return err
		}
		r.schemasAfter = entry.Key
	}

	// An empty log is not listed again.
	r.schemasAfter = max(r.schemasAfter, prefix)
	if len(fresh) == 0 {
		return nil
	}
	_, err = r.mirror(ctx, r.key("schemas/packs/"), nil)
	return err
}

// checkSchemasAgree compares the copy's last entry with the source's. A restored source may have lost entries, and used their numbers again.
func (r *round) checkSchemasAgree(ctx context.Context, prefix string) error {
	if r.schemasAfter <= prefix {
		return nil
	}

	copied, err := readSmall(ctx, r.o.To, r.schemasAfter)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}
	original, err := readSmall(ctx, r.o.From, r.schemasAfter)
	if err != nil && !lost(err) {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	if !bytes.Equal(copied, original) {
		return fmt.Errorf("the source %s has lost or changed %s, so its schemas differ from the copy's. Keep this copy, and begin another in an empty place: %w",
			r.o.From, r.schemasAfter, ErrRefused)
	}
	return nil
}

// readSmall reads an object, or the first replacedBytesMax of it, with one request.
func readSmall(ctx context.Context, store object.Store, key string) ([]byte, error) {
	body := make([]byte, replacedBytesMax)
	n, err := store.GetRange(ctx, key, 0, body)
	return body[:n], err
}

// copyListed copies an object that no row names, and verifies it by the checksum that the source has of it.
func (r *round) copyListed(ctx context.Context, listed object.Info) error {
	if replaced(listed.Key) {
		body, err := readSmall(ctx, r.o.From, listed.Key)
		if err != nil {
			return r.transfer.sourceError(listed.Key, err)
		}
		return r.transfer.write(ctx, listed.Key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
	}

	return r.transfer.copy(ctx, item{key: listed.Key, size: unknownSize})
}

// replaced tells the objects that change under their name.
func replaced(key string) bool {
	_, name, _ := strings.Cut(key, "/")
	return strings.HasPrefix(name, "progress/") || strings.HasPrefix(name, "erasure/") || strings.HasSuffix(name, "/version-hint.text")
}

// copyEverything copies all objects of the cluster but those that say what is whole.
func (r *round) copyEverything(ctx context.Context) error {
	if err := r.guard(ctx); err != nil {
		return err
	}

	records := []string{insync.Prefix(r.cluster), r.key("moves/")}
	others := append([]string{format.CutPrefix(r.cluster), r.key("schemas/entries/"), StateKey(r.cluster), PromotedKey(r.cluster)}, records...)
	leftOut := func(key string) bool {
		return slices.ContainsFunc(others, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	}
	if _, err := r.mirror(ctx, r.key(""), leftOut); err != nil {
		return err
	}

	for _, prefix := range records {
		if err := r.mirrorRecords(ctx, prefix); err != nil {
			return err
		}
	}
	return nil
}

// mirrorRecords mirrors a small folder in which each new object takes the place of earlier ones.
func (r *round) mirrorRecords(ctx context.Context, prefix string) error {
	inSource := map[string]bool{}
	note := func(key string) bool {
		inSource[key] = true
		return false
	}
	whole, err := r.mirror(ctx, prefix, note)
	if err != nil || !whole || len(inSource) == 0 {
		return err
	}

	var outdated []string
	for info, err := range listing(ctx, r.o.To, prefix) {
		if err != nil {
			return err
		}
		if !inSource[info.Key] {
			outdated = append(outdated, info.Key)
		}
	}
	return r.removeOwn(ctx, outdated)
}

// mirror copies the objects below a prefix that the copy lacks, by reading both listings side by side.
// leftOut, if set, is asked about each. whole tells that none has left the source meanwhile.
func (r *round) mirror(ctx context.Context, prefix string, leftOut func(key string) bool) (whole bool, err error) {
	g, within := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	vanished := make(chan struct{}, 1)

	err = r.eachLacking(within, prefix, leftOut, func(info object.Info) {
		g.Go(func() error {
			err := r.copyListed(within, info)

			var loss *lossError
			if errors.As(err, &loss) && errors.Is(loss.cause, object.ErrNotFound) {
				select {
				case vanished <- struct{}{}:
				default:
				}
				return nil
			}
			return r.accept(err)
		})
	})

	if failed := g.Wait(); failed != nil {
		return false, failed
	}
	return len(vanished) == 0, err
}

func (r *round) eachLacking(ctx context.Context, prefix string, leftOut func(string) bool, fn func(object.Info)) error {
	next, stop := iter.Pull2(listing(ctx, r.o.To, prefix))
	defer stop()

	var copied object.Info
	more := true
	for info, err := range listing(ctx, r.o.From, prefix) {
		for err == nil && more && copied.Key < info.Key {
			copied, err, more = next()
		}
		if err != nil {
			return err
		}

		if leftOut != nil && leftOut(info.Key) {
			continue
		}
		if copied.Key != info.Key || copied.Size != info.Size || replaced(info.Key) {
			fn(info)
		}
	}
	return nil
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
