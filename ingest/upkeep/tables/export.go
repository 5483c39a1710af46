package tables

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"thermocline/metadata"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// Export copies the current snapshot of a topic's table into a directory, as plain files. It needs no broker.
// The version hint is written last, so no engine takes an unfinished copy for a table.
func (b Bucket) Export(ctx context.Context, topic string, to *os.Root) (*Version, error) {
	prefix, v, err := b.findByName(ctx, topic)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(to.Mkdir("data", 0o777), to.Mkdir("metadata", 0o777)); err != nil {
		return nil, err
	}

	copyObject := func(o iceberg.Object) error { return b.exportObject(ctx, prefix, o, to) }
	if err := b.eachObject(ctx, prefix, v.Current(), copyObject); err != nil {
		return nil, err
	}

	listName := v.Current().List()
	info, err := b.Store.Head(ctx, prefix+listName)
	if err != nil {
		return nil, err
	}
	list, err := b.get(ctx, prefix+listName, info.Size)
	if err != nil {
		return nil, err
	}

	v.Snapshots = v.Snapshots[len(v.Snapshots)-1:]
	metadata, err := v.Encode()
	if err != nil {
		return nil, err
	}

	if err := errors.Join(to.WriteFile(listName, list, 0o666), to.WriteFile(metadataName(v.Version), metadata, 0o666)); err != nil {
		return nil, err
	}
	return v, to.WriteFile(hintName, fmt.Append(nil, v.Version), 0o666)
}

// Namesakes returns the prefixes of the tables of all topics that have had a name. It may be given as name/id to choose one.
func (b Bucket) Namesakes(ctx context.Context, topic string) ([]string, error) {
	prefixes := map[string]bool{}
	err := b.Store.List(ctx, b.root()+topic+"/", "", func(i object.Info) bool {
		if strings.HasSuffix(i.Key, ".metadata.json") {
			prefixes[path.Dir(path.Dir(i.Key))+"/"] = true
		}
		return true
	})
	return slices.Sorted(maps.Keys(prefixes)), err
}

// rowsChanged is when a table has got its last snapshot, or was switched off. A deleted topic's table gets versions without that.
func (v *Version) rowsChanged() int64 {
	if s := v.Current(); s != nil {
		return s.AtMilli
	}
	return v.UpdatedMilli
}

// findByName returns a topic's table and its prefix, or ErrNoTable. The table of a deleted topic of the same name
// may still be there, so it takes the one with the latest snapshot.
func (b Bucket) findByName(ctx context.Context, topic string) (prefix string, newest *Version, err error) {
	prefixes, err := b.Namesakes(ctx, topic)
	if err != nil {
		return "", nil, err
	}

	for _, candidate := range prefixes {
		v, err := b.load(ctx, candidate)
		if err != nil {
			return "", nil, err
		}
		if newest == nil || v.rowsChanged() > newest.rowsChanged() {
			prefix, newest = candidate, v
		}
	}

	if newest == nil || newest.Current() == nil {
		return "", nil, ErrNoTable
	}
	return prefix, newest, nil
}

func (b Bucket) exportObject(ctx context.Context, prefix string, o iceberg.Object, to *os.Root) error {
	f, err := to.Create(o.Name)
	if err != nil {
		return err
	}

	err = b.read(ctx, prefix, o, func(piece []byte) error {
		_, err := f.Write(piece)
		return err
	})
	return errors.Join(err, f.Close())
}

// Check reads the current snapshot of a topic's table. With sampled it only finds its files, with their sizes, in a listing.
func (b Bucket) Check(ctx context.Context, t *metadata.Topic, sampled bool) error {
	v, err := b.Load(ctx, t)
	if err != nil {
		return err
	}

	prefix := b.Prefix(t)
	if err := checkListSum(ctx, b, prefix, v.Current()); err != nil {
		return err
	}

	if !sampled {
		return b.eachObject(ctx, prefix, v.Current(), func(o iceberg.Object) error {
			return b.read(ctx, prefix, o, func([]byte) error { return nil })
		})
	}

	sizes, err := b.sizes(ctx, prefix)
	if err != nil {
		return err
	}

	return b.eachObject(ctx, prefix, v.Current(), func(o iceberg.Object) error {
		if sizes[o.Name] != o.Size {
			return damaged(prefix+o.Name, fmt.Errorf("expected %d bytes, found %d", o.Size, sizes[o.Name]))
		}
		return nil
	})
}
