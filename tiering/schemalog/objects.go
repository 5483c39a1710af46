package schemalog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/object"
)

// This file is for those who copy and compare the log's objects.

// EntriesPrefix begins the keys of a cluster's entries.
func EntriesPrefix(cluster string) string { return bucket{cluster: cluster}.entries() }

// EntryKey is the key of the entry with a number.
func EntryKey(cluster string, number uint64) string { return bucket{cluster: cluster}.entryKey(number) }

// EntryNumber returns the number in an entry's key, or 0 for another key.
func EntryNumber(cluster, key string) uint64 {
	number, err := strconv.ParseUint(strings.TrimPrefix(key, EntriesPrefix(cluster)), 10, 32)
	if err != nil || key != EntryKey(cluster, number) {
		return 0
	}
	return number
}

// CheckEntry fails unless body is the intact entry with that number.
func CheckEntry(body []byte, number uint64) error {
	_, err := decode(body, number)
	return err
}

// EntryNumbers returns those of a store's entries, in ascending order. That there is no later one is checked by name.
func EntryNumbers(ctx context.Context, store object.Store, cluster string) (numbers []uint64, _ error) {
	var last uint64
	err := store.List(ctx, EntriesPrefix(cluster), "", func(i object.Info) bool {
		if number := EntryNumber(cluster, i.Key); number > 0 {
			numbers, last = append(numbers, number), number
		}
		return true
	})
	if err != nil {
		return nil, err
	}

	unlisted, err := EntriesAfter(ctx, store, cluster, last)
	if err != nil {
		return nil, err
	}
	return append(numbers, unlisted...), nil
}

// EntriesAfter asks a store by name for the entries that follow one, since a listing that ends there proves nothing.
func EntriesAfter(ctx context.Context, store object.Store, cluster string, last uint64) (numbers []uint64, _ error) {
	for next := last + 1; ; next++ {
		found, err := hasEntry(ctx, store, cluster, next)
		if !found {
			return numbers, err
		}

		// No log has an entry 0, but a web server in the store's place has every key.
		found, err = hasEntry(ctx, store, cluster, 0)
		if found {
			err = object.NewError("head", EntryKey(cluster, 0), object.ErrUnavailable, errors.New("something has responded for an object that no store has"))
		}
		if err != nil {
			return nil, err
		}

		numbers = append(numbers, next)
	}
}

// hasEntry counts a damaged entry too.
func hasEntry(ctx context.Context, store object.Store, cluster string, number uint64) (bool, error) {
	_, err := store.Head(ctx, EntryKey(cluster, number))
	switch {
	case errors.Is(err, object.ErrNotFound):
		return false, nil
	case errors.Is(err, object.ErrCorrupt):
		return true, nil
	}
	return err == nil, err
}

// OnlyIn describes the entries of one store's log that another store's lacks. The two logs may
// have given the same number to different entries.
func OnlyIn(ctx context.Context, store, other object.Store, cluster string) (entries []string, _ error) {
	numbers, err := EntryNumbers(ctx, store, cluster)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", store, err)
	}

	changes := make([][]string, len(numbers))
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(window)

	for i := 0; i < len(numbers) && reading.Err() == nil; i++ {
		g.Go(func() (err error) {
			changes[i], err = bucket{store, cluster}.describeIfOnlyHere(reading, other, numbers[i])
			return err
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
		return nil, err
	}
	return slices.Concat(changes...), nil
}

func (b bucket) describeIfOnlyHere(ctx context.Context, other object.Store, number uint64) ([]string, error) {
	line, err := b.read(ctx, b.entryKey(number))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b.store, err)
	}
	otherLine, err := bucket{other, b.cluster}.read(ctx, b.entryKey(number))
	if err != nil && !errors.Is(err, object.ErrNotFound) && !errors.Is(err, object.ErrCorrupt) {
		return nil, fmt.Errorf("%s: %w", other, err)
	}

	if bytes.Equal(line, otherLine) {
		return nil, nil
	}
	return describe(line, number), nil
}

// describe returns a line for each change in an entry. One that seems damaged may only have been misread, so it counts too.
func describe(line []byte, number uint64) (changes []string) {
	e, err := decode(line, number)
	if err != nil {
		return []string{fmt.Sprintf("entry %d, which cannot be read: %v", number, err)}
	}

	for _, c := range e.Changes {
		change := fmt.Sprintf("entry %d: %s, subject %q", number, c.Op, c.Subject)
		if c.Definition != nil {
			change += fmt.Sprintf(", schema id %d", c.Definition.ID)
		}
		for _, version := range c.Versions {
			change += fmt.Sprintf(", version %d", version)
		}
		if c.Config != nil {
			config, _ := json.Marshal(c.Config) // It has only strings and a flag.
			change += fmt.Sprintf(", to %s", config)
		}
		changes = append(changes, change)
	}
	return changes
}
