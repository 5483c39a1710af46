package remote

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"thermocline/tiering/object"
)

// In a versioned bucket a DELETE only adds a delete marker, and a PUT keeps what it replaces. The old
// versions of records and checkpoints may be the operator's backup, so they are deleted only with
// versions=delete. Those of the self-check's objects and of the brokers' bookkeeping always are.

// bookkeeping are the folders of objects that are replaced every few seconds (see package format).
var bookkeeping = []string{"/progress/", "/erasure/", "/insync/"}

// overwritesKept is after how many overwrites the old versions in a folder of bookkeeping are deleted.
const overwritesKept = 32

// Values of versions= in a store's URL. With neither, old versions are kept and that is a warning.
const (
	VersionsKeep   = "keep"
	VersionsDelete = "delete"
)

// bucket is what a store knows of its bucket.
type bucket struct {
	versions string // versions= in the URL

	mu         sync.Mutex
	notices    []object.Notice
	overwrites map[string]int // by element of bookkeeping
	// refusal is the store's response to the last deletion of versions, if that was refused.
	refusal error
}

func bookkeepingFolder(key string) string {
	if i := slices.IndexFunc(bookkeeping, func(folder string) bool { return strings.Contains(key, folder) }); i >= 0 {
		return bookkeeping[i]
	}
	return ""
}

// purger deletes a store's old versions.
type purger struct{ *Store }

// disposable tells whether nobody can want the old versions of a key.
func (s purger) disposable(key string) bool {
	return bookkeepingFolder(key) != "" || strings.Contains(s.prefix+key, object.SelfCheckPrefix)
}

// overwritten is told of each PUT that may have replaced an object.
func (s purger) overwritten(ctx context.Context, key string) {
	folder := bookkeepingFolder(key)
	if folder == "" {
		return
	}

	s.bucket.mu.Lock()
	s.bucket.overwrites[folder]++
	due := s.bucket.overwrites[folder]%overwritesKept == 0
	s.bucket.mu.Unlock()

	if due {
		// One page at a time: the writer waits, and a backlog of versions may be long.
		_, _ = s.purge(ctx, folderOf(key), "", "")
	}
}

// folderOf is the prefix of the keys that are purged along with key. At the top there may be other people's.
func folderOf(key string) string { return cmp.Or(key[:strings.LastIndexByte(key, '/')+1], key) }

// deleted is told of keys that have been deleted. Its failure is not the caller's: the objects are gone,
// Inspect tells of a refusal, and DeleteOldVersions makes up for the rest.
func (s purger) deleted(ctx context.Context, keys []string) {
	var folder, reached string
	for _, key := range slices.Sorted(slices.Values(keys)) {
		if s.bucket.versions != VersionsDelete && !s.disposable(key) || object.CheckKey(key) != nil || folderOf(key) == folder && key <= reached {
			continue
		}

		var err error
		folder = folderOf(key)
		if reached, err = s.purge(ctx, folder, key[:len(key)-1], key); err != nil && !errors.Is(err, errVersionsKept) {
			return
		}
	}
}

// DeleteOldVersions implements object.Versions.
func (s *Store) DeleteOldVersions(ctx context.Context, prefix string) error {
	if s.bucket.versions != VersionsDelete && !(purger{s}).disposable(prefix) {
		return nil
	}
	_, err := purger{s}.purge(ctx, prefix, "", afterAllKeys)
	return err
}

const (
	afterAllKeys = "\x7f"
	// nullVersion is the id of what was written without versioning.
	nullVersion = "null"
)

var errVersionsKept = errors.New("old versions are kept")

// purge deletes the old versions in a folder, page by page, from the key after `after` until it has
// passed `until`. It returns the last key that it is done with.
func (s purger) purge(ctx context.Context, folder, after, until string) (reached string, err error) {
	if !s.http.versioned() && s.bucket.versions != VersionsDelete {
		return afterAllKeys, nil
	}

	var refusal error
	defer func() {
		if err != nil && !errors.Is(err, object.ErrUnavailable) {
			refusal = err
		}
		s.bucket.mu.Lock()
		defer s.bucket.mu.Unlock()
		if refusal != nil || err == nil {
			s.bucket.refusal = refusal
		}
		if err == nil && refusal != nil {
			err = fmt.Errorf("%w: %w", errVersionsKept, refusal)
		}
	}()

	for before := (version{}); ; {
		page, err := s.listVersions(ctx, folder, after)
		if err != nil {
			return after, err
		}

		kept, err := s.deleteOld(ctx, page)
		refusal = cmp.Or(refusal, kept)
		if err != nil || !page.IsTruncated {
			return afterAllKeys, err
		}

		var last version
		if after, last = page.next(s.prefix, after, before); after >= until {
			return after, nil
		}
		before = last
	}
}

type version struct {
	Key      string
	ID       string `xml:"VersionId"`
	IsLatest *bool  `xml:",omitempty"`
}

// old errs on the side of keeping: a store has to say that a version is not the latest.
func (v version) old() bool { return v.IsLatest != nil && !*v.IsLatest }

type versionsPage struct {
	XMLName     xml.Name `xml:"ListVersionsResult"`
	IsTruncated bool
	Versions    []version `xml:"Version"`
	Markers     []version `xml:"DeleteMarker"`
}

// sorted returns versions and markers together, by key.
func (p *versionsPage) sorted() []version {
	all := slices.Concat(p.Markers, p.Versions)
	slices.SortStableFunc(all, func(a, b version) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// next returns the key after which the following page begins. The last key of a page may have more
// versions, so it is listed again, unless the page before ended with the same version.
func (p *versionsPage) next(prefix, after string, before version) (string, version) {
	all := p.sorted()
	if len(all) == 0 {
		return afterAllKeys, version{}
	}

	last := all[len(all)-1]
	if last.Key == before.Key && last.ID == before.ID {
		return strings.TrimPrefix(last.Key, prefix), last
	}
	if i := slices.IndexFunc(all, func(v version) bool { return v.Key == last.Key }); i > 0 {
		after = strings.TrimPrefix(all[i-1].Key, prefix)
	}
	return after, last
}

func (s purger) listVersions(ctx context.Context, folder, after string) (*versionsPage, error) {
	query := url.Values{"versions": {""}, "prefix": {s.prefix + folder}}
	if after > folder {
		query.Set("key-marker", s.prefix+after)
	}

	var page versionsPage
	if err := s.callXML(ctx, request{op: "list versions", method: http.MethodGet, query: query}, &page); err != nil {
		return nil, err
	}

	foreign := func(v version) bool { return !strings.HasPrefix(v.Key, s.prefix+folder) }
	page.Versions = slices.DeleteFunc(page.Versions, foreign)
	page.Markers = slices.DeleteFunc(page.Markers, foreign)
	return &page, nil
}

// deleteOld deletes a page's noncurrent versions, and then the delete markers that hide nothing any
// more: without its marker, a version that is left would be the object again.
func (s purger) deleteOld(ctx context.Context, page *versionsPage) (refusal, err error) {
	all := page.sorted()
	needed := func(v version) bool {
		// While versioning is suspended each PUT gets the id "null", so of a key in use it may be the latest by now.
		isDeleted := func(m version) bool { return m.Key == v.Key && !m.old() }
		return !v.old() || cmp.Or(v.ID, nullVersion) == nullVersion && !slices.ContainsFunc(page.Markers, isDeleted)
	}
	failed, err := s.deleteVersions(ctx, slices.DeleteFunc(slices.Clone(all), needed))
	if err != nil {
		return nil, err
	}

	kept := map[string]bool{}
	for _, v := range page.Versions {
		kept[v.Key] = kept[v.Key] || !v.old()
	}
	bare := slices.DeleteFunc(slices.Clone(page.Markers), func(v version) bool {
		return v.old() || kept[v.Key] || failed[v.Key] != nil || page.IsTruncated && v.Key == all[len(all)-1].Key
	})

	more, err := s.deleteVersions(ctx, bare)
	for _, v := range all {
		refusal = cmp.Or(refusal, failed[v.Key], more[v.Key])
	}
	return refusal, err
}

// deleteVersions returns an error for each key of which a version is left.
func (s purger) deleteVersions(ctx context.Context, versions []version) (map[string]error, error) {
	failed := map[string]error{}
	for batch := range slices.Chunk(versions, object.BatchKeysMax) {
		for i := range batch {
			// Without an id the request would delete the object. IsLatest is no part of it.
			batch[i].ID = cmp.Or(batch[i].ID, nullVersion)
			batch[i].IsLatest = nil
		}

		body, err := xml.Marshal(struct {
			XMLName xml.Name `xml:"Delete"`
			Quiet   bool
			Objects []version `xml:"Object"`
		}{Quiet: true, Objects: batch})
		if err != nil {
			return nil, err
		}

		var result struct {
			XMLName xml.Name                              `xml:"DeleteResult"`
			Errors  []struct{ Key, Code, Message string } `xml:"Error"`
		}
		if err := s.callXML(ctx, request{op: "delete versions", method: http.MethodPost, query: url.Values{"delete": {""}}, body: body}, &result); err != nil {
			return nil, err
		}

		for _, e := range result.Errors {
			if e.Code != "NoSuchVersion" && e.Code != "NoSuchKey" { // another broker was first
				failed[e.Key] = errors.New(e.Code + ": " + e.Message)
			}
		}
	}
	return failed, nil
}
