package lives

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/object/s3"
)

const clusterID = "lives"

// bucket is the cluster's object store. It notes the checkpoints that are written.
type bucket struct {
	*memory.Store
	life *life
	// written are all that there ever were, the oldest first.
	written []*checkpoint
	// lost are the snapshots that the model has taken away.
	lost map[format.Name]bool
	// uncommitted are the keys of segments whose leaders were deposed.
	uncommitted map[string]bool
}

type checkpoint struct {
	*format.Cut
	at      time.Time
	history *history
	// copied is set in a store that has got it from a copier: the offsets up to which that owed each partition's records.
	copied map[*partitionLog]int64
}

// Put implements object.Store.
func (b *bucket) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if err := b.Store.Put(ctx, key, body, o); err != nil {
		return err
	}
	if _, err := format.ParseCutKey(clusterID, key); err != nil {
		return nil
	}
	c, err := format.ParseCut(b.read(key))
	b.written = append(b.written, &checkpoint{Cut: c, at: time.Now(), history: b.life.history})
	return err
}

// checkpoints lists those that the bucket still has and that were written up to a time, the
// newest first. The zero time is now.
func (b *bucket) checkpoints(to time.Time) (list []*checkpoint) {
	keys := b.Keys()
	for _, c := range slices.Backward(b.written) {
		if _, there := slices.BinarySearch(keys, format.CutKey(clusterID, c.Number)); there && (to.IsZero() || c.UnixMilli <= to.UnixMilli()) {
			list = append(list, c)
		}
	}
	return list
}

// covers tells which entries the first of some checkpoints has in its snapshots. An older
// snapshot takes the place of one that is lost.
func (b *bucket) covers(list []*checkpoint) func(entry) bool {
	last := map[uint32]uint64{}
	for _, c := range slices.Backward(list) {
		for _, s := range c.Snapshots {
			if !b.lost[s.Object] {
				last[s.Object.Shard] = s.Object.Number
			}
		}
	}
	return func(e entry) bool { return e.index <= last[e.shard] }
}

func (b *bucket) read(key string) []byte {
	info, err := b.Head(b.life.ctx, key)
	b.life.must(err)
	body := make([]byte, info.Size)
	_, err = b.GetRange(b.life.ctx, key, 0, body)
	b.life.must(err)
	return body
}

func (b *bucket) write(key string, body []byte) {
	b.life.must(b.Store.Put(b.life.ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
}

// take removes an object, and returns how to put it back.
func (b *bucket) take(key string) (putBack func()) {
	body := b.read(key)
	_, err := b.Delete(b.life.ctx, []string{key})
	b.life.must(err)
	return func() { b.write(key, body) }
}

// copyAll gives all objects the present time, as a copy of the bucket has them.
func (b *bucket) copyAll() {
	for _, key := range b.Keys() {
		b.write(key, b.read(key))
	}
}

// pagedServer answers S3's ListObjectsV2 for the buckets of all lives.
type pagedServer struct {
	url     string
	buckets sync.Map // name to paging
}

// paging is how a bucket is listed: at most keys in a page, and none in the page numbered empty.
type paging struct {
	store       object.Store
	keys, empty int
}

func startPagedServer(t *testing.T) *pagedServer {
	s := &pagedServer{}
	server := httptest.NewUnstartedServer(s)
	// Virtual time stands still for as long as a goroutine waits on an open connection.
	server.Config.SetKeepAlivesEnabled(false)
	server.Start()
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

// ServeHTTP implements http.Handler. A token is the number of its page, and the key before that.
func (s *pagedServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	found, ok := s.buckets.Load(strings.Trim(r.URL.Path, "/"))
	if !ok {
		http.NotFound(w, r)
		return
	}
	p, query := found.(paging), r.URL.Query()
	number, after := 0, query.Get("start-after")
	if n, key, ok := strings.Cut(query.Get("continuation-token"), " "); ok {
		number, _ = strconv.Atoi(n) // this server has made the token
		after = key
	}
	if asked, err := strconv.Atoi(query.Get("max-keys")); err == nil {
		p.keys = min(p.keys, asked)
	}
	type content struct {
		Key          string
		Size         int64
		LastModified time.Time
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		Contents              []content
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
	}
	err := p.store.List(r.Context(), query.Get("prefix"), after, func(i object.Info) bool {
		if page.IsTruncated = number == p.empty || len(page.Contents) == p.keys; page.IsTruncated {
			page.NextContinuationToken = fmt.Sprintf("%d %s", number+1, after)
			return false
		}
		page.Contents, after = append(page.Contents, content{i.Key, i.Size, time.UnixMilli(i.ModifiedUnixMilli).UTC()}), i.Key
		return true
	})
	if err == nil {
		err = xml.NewEncoder(w).Encode(page)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// paged is a store whose listings go through the S3 adapter.
type paged struct {
	object.Store
	adapter object.Store
}

// List implements object.Store.
func (p paged) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	// The client may have dialled a connection that it has not needed.
	return errors.Join(p.adapter.List(ctx, prefix, after, fn), object.Close(p.adapter))
}

// toolStore is the bucket as one run of a tool sees it.
func (l *life) toolStore() object.Store {
	if !l.chance(l.shortPages) {
		return l.bucket
	}
	name, p := fmt.Sprint("life-", l.seed), paging{l.bucket.Store, 4 + l.rand.IntN(20), l.rand.IntN(5)}
	l.note("  listings have %d keys in a page, and none in page %d", p.keys, p.empty+1)
	l.pages.buckets.Store(name, p)
	l.t.Cleanup(func() { l.pages.buckets.Delete(name) })
	adapter, err := s3.Open(l.ctx, s3.Config{Bucket: name, Endpoint: l.pages.url, PathStyle: true, Region: "us-east-1", AccessKey: "lives", SecretKey: "lives"}, object.Options{})
	l.must(err)
	return paged{l.bucket, adapter}
}
