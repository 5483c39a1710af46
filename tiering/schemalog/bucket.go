package schemalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// firstRead is enough for most entries, so that they take one request.
	firstRead = 16 << 10
	// maxObjectBytes is above the largest pack and the largest entry.
	maxObjectBytes = 64 << 20
)

// bucket has the log's objects.
type bucket struct {
	store   object.Store
	cluster string
}

func (b bucket) entries() string { return format.FolderSchemaEntries.In(b.cluster) }

func (b bucket) entryKey(number uint64) string { return fmt.Sprintf("%s%016d", b.entries(), number) }

func (b bucket) packKey(end uint64) string {
	return fmt.Sprintf("%s%016d", format.FolderSchemaPacks.In(b.cluster), end)
}

func (b bucket) create(ctx context.Context, key string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	return b.store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body), Unhurried: true})
}

// read returns a whole object. One that is empty or too large comes as an empty one, which is no entry.
func (b bucket) read(ctx context.Context, key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()

	body := make([]byte, firstRead)
	n, err := b.store.GetRange(ctx, key, 0, body)
	if err == nil && n == len(body) {
		var info object.Info
		if info, err = b.store.Head(ctx, key); err != nil || info.Size > maxObjectBytes {
			return nil, err
		}
		body = make([]byte, info.Size)
		n, err = b.store.GetRange(ctx, key, 0, body)
	}

	if errors.Is(err, object.ErrRange) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return body[:n], nil
}

// readEntry reads twice before it calls an entry damaged, since that may have happened on the way.
func (b bucket) readEntry(ctx context.Context, number uint64) (line []byte, err error) {
	for range 2 {
		if line, err = b.read(ctx, b.entryKey(number)); err == nil {
			_, err = decode(line, number)
		}
		if errors.Is(err, object.ErrCorrupt) { // A directory says that of a truncated file.
			err = fmt.Errorf("%w: %w", schema.ErrDamaged, err)
		}
		if !errors.Is(err, schema.ErrDamaged) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	return line, nil
}

// highest returns the highest number above a known one, or that one. A listing proves no absence, so the
// numbers that follow it are asked for by name.
func (b bucket) highest(ctx context.Context, known uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()

	listed := 0
	err := b.store.List(ctx, b.entries(), b.entryKey(known), func(i object.Info) bool {
		if n, err := strconv.ParseUint(strings.TrimPrefix(i.Key, b.entries()), 10, 32); err == nil && i.Key == b.entryKey(n) {
			known = max(known, n)
			listed = listed + 1
		}
		return listed < packEntries
	})
	if err != nil {
		return 0, err
	}

	var there [window]bool
	g, ctx := errgroup.WithContext(ctx)
	for i := range there {
		g.Go(func() error {
			_, err := b.store.Head(ctx, b.entryKey(known+1+uint64(i)))
			there[i] = err == nil
			if errors.Is(err, object.ErrNotFound) {
				return nil
			}
			return err
		})
	}

	err = g.Wait()
	highest := known
	for i := range there {
		if there[i] {
			highest = known + 1 + uint64(i)
		}
	}
	return highest, err
}
