package marker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// foldersMax bounds the folders that are looked into for a cluster's objects.
const foldersMax = 100

// Unreadable tells whether an error of Read means that the marker is missing or damaged.
func Unreadable(err error) bool {
	return errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrRange) || errors.Is(err, object.ErrCorrupt) || errors.Is(err, format.ErrCorrupt)
}

// Cluster returns the id of the cluster that a store belongs to. The marker is written once, so a
// lifecycle rule takes it first. Without it the cluster is the one that has objects there, and
// unmarked is true. object.ErrNotFound: the store is nobody's.
func Cluster(ctx context.Context, store object.Store) (id string, unmarked bool, err error) {
	m, missing := ReadCurrent(ctx, store)
	if !Unreadable(missing) {
		return m.Cluster, false, missing
	}

	ids, err := clustersIn(ctx, store)
	switch {
	case err != nil:
		return "", true, err
	case len(ids) == 0:
		return "", true, cmp.Or(CheckForm(ctx, store), missing)
	case len(ids) > 1:
		return "", true, fmt.Errorf("%s is missing or damaged, and there are objects of the clusters %s: move all but one cluster's folder away: %w",
			format.MarkerKey, strings.Join(ids, ", "), ErrOtherStore)
	}

	if err := checkNotLeft(ctx, store); err != nil {
		return "", true, err
	}
	return ids[0], true, nil
}

// markerFile is the marker's name in a directory, as package file has it.
const markerFile = format.MarkerKey + ".o"

// plainFiles is a store in a directory.
type plainFiles interface {
	ReadPlainFile(name string, bytesMax int64) ([]byte, error)
}

// CheckForm is for a store without a marker. It fails if a tool such as rclone has put a directory's files into
// a bucket, or a bucket's objects into a directory. Such a place seems empty, and may be the last backup.
func CheckForm(ctx context.Context, store object.Store) error {
	if directory, ok := object.As[plainFiles](store); ok {
		body, _ := directory.ReadPlainFile(format.MarkerKey, format.MarkerBytesMax) // What cannot be read is no marker.
		if _, err := format.DecodeMarker(body); err == nil {
			return fmt.Errorf("expected the files of a file:// store, found a bucket's objects that another tool has put there, such as %s: "+
				"copy them into a bucket with that tool, and name that bucket", format.MarkerKey)
		}
		return nil
	}

	found := false
	err := store.List(ctx, markerFile, "", func(i object.Info) bool {
		found = i.Key == markerFile
		return false
	})
	if found {
		return fmt.Errorf("expected objects, found the files of a file:// store that another tool has put there, such as %s: "+
			"copy them into a directory with that tool, and name that with file://", markerFile)
	}
	return err
}

// clustersIn lists the top folders of a store that have checkpoints or segments.
func clustersIn(ctx context.Context, store object.Store) (ids []string, err error) {
	for after, n := "", 0; n < foldersMax; n++ {
		folder := ""
		err := store.List(ctx, "", after, func(i object.Info) bool {
			top, _, nested := strings.Cut(i.Key, "/")
			if nested && !strings.HasPrefix(after, top+"/") {
				folder = top
			}
			return folder == ""
		})
		if err != nil || folder == "" {
			return ids, err
		}

		found := false
		for _, prefix := range []string{format.CutPrefix(folder), format.Prefix(folder, format.KindSegment)} {
			err := store.List(ctx, prefix, "", func(i object.Info) bool {
				_, noCut := format.ParseCutKey(folder, i.Key)
				_, noName := format.ParseName(strings.TrimPrefix(i.Key, folder+"/"))
				found = found || noCut == nil || noName == nil
				return !found
			})
			if err != nil {
				return nil, err
			}
		}

		// behind all names in it
		after = folder + "/~"
		if found {
			ids = append(ids, folder)
		}
	}
	return ids, nil
}

// Create writes the marker of a store that has none. object.ErrExists: it has one.
func Create(ctx context.Context, store object.Store, m format.Marker) error {
	body := m.Encode()
	return store.Put(ctx, format.MarkerKey, bytes.NewReader(body), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body)})
}

// Write puts a store's marker back.
func Write(ctx context.Context, store object.Store, m format.Marker) error {
	body := m.Encode()
	return store.Put(ctx, format.MarkerKey, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
}
