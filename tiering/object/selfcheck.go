package object

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"thermocline/wal/sleep"
)

// SelfCheckPrefix is where SelfCheck writes; what a crash leaves there may be
// deleted at any time.
const SelfCheckPrefix = "thermocline-selfcheck/"

// cleanUpWithin bounds what a failed check adds to the start.
const cleanUpWithin = 5 * time.Second

// A check in which the store only refused requests runs up to checkAttempts times, checkPause apart.
const (
	checkAttempts = 3
	checkPause    = 200 * time.Millisecond
)

// Probe is what an adapter offers beyond Store so that SelfCheck can try pages
// and parts without thousands of keys or megabytes.
type Probe interface {
	// PutInParts uploads by multipart whatever the size, in parts of PartBytesMin.
	PutInParts(ctx context.Context, key string, body Body, o PutOptions) error
	// ListInPages lists with at most pageKeys keys in a page.
	ListInPages(ctx context.Context, prefix, after string, pageKeys int, fn func(Info) bool) error
}

// SelfCheck tries what a broker relies on and returns what is wrong, in plain
// words; none means that the store will do. It takes a few dozen requests and
// some 6 MiB, below a prefix of its own, and cleans up. When the store cannot
// be used at all, only that is reported. A refusal counts only if the store repeats it.
func SelfCheck(ctx context.Context, s Store) []error {
	problems := checkOnce(ctx, s)
	for attempt := 1; attempt < checkAttempts && mayPass(problems); attempt++ {
		if !sleep.For(ctx, checkPause) {
			break
		}
		problems = checkOnce(ctx, s)
	}

	return problems
}

// mayPass reports whether there are problems, and each is a request that failed and may work next time.
// A wrong result never passes: a store that overwrites only now and then must not get a second chance.
// Nor does ErrUnavailable count here, since the adapters have repeated such a request already.
func mayPass(problems []error) bool {
	for _, err := range problems {
		if !errors.Is(err, ErrRefused) && !errors.Is(err, ErrCorrupt) {
			return false
		}
	}

	return len(problems) > 0
}

var checksumWords = regexp.MustCompile(`(?i)checksum|crc|md5|digest|sha256|trailer|NotImplemented`)

// aboutChecksums reports whether the store refused a request because of its checksum, or of a
// header that it does not know. Only the store's own words count, not those of the key.
func aboutChecksums(err error) bool {
	if errors.Is(err, ErrCorrupt) {
		return true
	}

	var failed *Error
	if !errors.Is(err, ErrRefused) || !errors.As(err, &failed) || failed.Cause == nil {
		return false
	}

	return checksumWords.MatchString(failed.Cause.Error())
}

func checkOnce(ctx context.Context, s Store) []error {
	var all []error
	for _, f := range tryAllBut(ctx, s, NeedFresh) {
		for _, err := range f.Wrong {
			all = append(all, fmt.Errorf("%s: %w", s, err))
		}
	}
	return all
}

// Checked is a Store whose owner runs SelfCheck on it until that passes.
type Checked interface {
	// CheckErr says why it has not passed yet, and is nil once it has.
	CheckErr() error
}

// CheckErr is that of the first Checked in the chain of wrappers, or nil.
func CheckErr(s Store) error {
	if c, ok := As[Checked](s); ok {
		return c.CheckErr()
	}
	return nil
}

// Need is something that a broker relies on in a store.
type Need string

// What Try tries, in this order. Without NeedBasics nothing else is tried.
// SelfCheck leaves NeedFresh out: a cluster that has run behind a cache must start after an upgrade.
const (
	NeedBasics     Need = "PUT, HEAD and GET"
	NeedRanges     Need = "ranged GET"
	NeedCreateOnly Need = "create-only PUT"
	NeedChecksums  Need = "checksums"
	NeedList       Need = "LIST in order and in pages"
	NeedParts      Need = "multipart upload"
	NeedFresh      Need = "reads see the latest write"
	NeedDelete     Need = "DELETE of many objects"
)

// Finding is what was found out about one need; nothing is Wrong if it is met.
type Finding struct {
	Need  Need
	Wrong []error
}

// Try is SelfCheck with the answer for each need that was tried.
func Try(ctx context.Context, s Store) []Finding { return tryAllBut(ctx, s, "") }

func tryAllBut(ctx context.Context, s Store, leftOut Need) []Finding {
	c := newCheck(ctx, s)
	defer c.cleanUp()
	var found []Finding
	for _, step := range []struct {
		need Need
		try  func()
	}{
		{NeedBasics, c.basic}, {NeedRanges, c.ranges}, {NeedCreateOnly, c.createOnly}, {NeedChecksums, c.wrongChecksum},
		{NeedList, c.pages}, {NeedParts, c.parts}, {NeedFresh, c.fresh}, {NeedDelete, c.deletes},
	} {
		if step.need == leftOut {
			continue
		}

		c.wrong = nil
		step.try()
		found = append(found, Finding{step.need, c.wrong})
		if step.need == NeedBasics && c.wrong != nil {
			break
		}
	}
	return found
}

// CheckFresh tries NeedFresh alone, for a command whose outdated reads would cost records. It writes one small object, and deletes it.
func CheckFresh(ctx context.Context, s Store) error {
	c := newCheck(ctx, s)
	defer c.cleanUp()

	c.fresh()
	return errors.Join(c.wrong...)
}

// check is one run.
type check struct {
	ctx    context.Context
	s      Store
	prefix string
	keys   []string // written so far
	wrong  []error  // of the present step
}

func newCheck(ctx context.Context, s Store) *check {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return &check{ctx: ctx, s: s, prefix: SelfCheckPrefix + hex.EncodeToString(id[:]) + "/"}
}

func (c *check) report(err error, format string, args ...any) {
	said := fmt.Sprintf(format, args...)
	if errors.Is(err, context.DeadlineExceeded) && len(c.keys) > 0 {
		said = "a request got no response in time" // That tells nothing of the store's rules or permissions.
	}
	if err != nil {
		c.wrong = append(c.wrong, fmt.Errorf("%s: %w", said, err))
		return
	}
	c.wrong = append(c.wrong, errors.New(said))
}

func (c *check) put(name string, body []byte, ifAbsent bool) error {
	key := c.prefix + name
	if !slices.Contains(c.keys, key) {
		c.keys = append(c.keys, key)
	}
	return c.s.Put(c.ctx, key, bytes.NewReader(body), PutOptions{CRC32C: CRC32C(body), IfAbsent: ifAbsent})
}

var checkBody = []byte("written by thermocline when it starts; may be deleted")

// basic reports only the first problem: the others would follow from it.
func (c *check) basic() {
	if err := c.put("a", checkBody, false); err != nil {
		c.keys = nil // most likely nothing is there, and the store would not delete it either
		switch {
		case errors.Is(err, ErrDenied):
			c.report(err, "writing is denied: check the credentials and that they allow PutObject")
		case errors.Is(err, ErrNoBucket):
			c.report(err, "the bucket does not exist: create it first, or let the broker do it with store.create.bucket: true")
		case errors.Is(err, ErrFull):
			c.report(err, "nothing can be written")
		case errors.Is(err, ErrUnavailable):
			c.report(err, "the store cannot be reached: check the address and that it runs, unless the error names another service")
		case aboutChecksums(err):
			c.report(err, "a PUT is refused, with a CRC32C and with Content-MD5: if the store's message is about checksums, add checksum=none to the URL")
		default:
			c.report(err, "writing an object failed")
		}
		return
	}
	info, err := c.s.Head(c.ctx, c.prefix+"a")
	switch {
	case err != nil:
		c.report(err, "HEAD of an object just written failed")
		return
	case info.Size != int64(len(checkBody)):
		c.report(nil, "an object of %d bytes was stored with %d: the store may keep the upload's framing as content; try checksum=none", len(checkBody), info.Size)
		return
	case info.HasCRC && info.CRC32C != CRC32C(checkBody):
		c.report(nil, "HEAD names a CRC32C of %08x, expected %08x", info.CRC32C, CRC32C(checkBody))
		return
	}
	_, err = c.s.Head(c.ctx, c.prefix+"never-written")
	if !errors.Is(err, ErrNotFound) {
		c.report(err, "HEAD of a missing key does not say that it is missing (with S3, ListBucket permission is needed for that)")
	}
}

func (c *check) ranges() {
	for _, r := range []struct{ from, n int }{{0, 7}, {11, 20}, {len(checkBody) - 5, 50}} {
		p := make([]byte, r.n)
		n, err := c.s.GetRange(c.ctx, c.prefix+"a", int64(r.from), p)
		want := checkBody[r.from:min(r.from+r.n, len(checkBody))]
		if err != nil {
			c.report(err, "a ranged GET failed")
		} else if !bytes.Equal(p[:n], want) {
			c.report(nil, "a ranged GET of %d bytes at %d returned other bytes than were written", r.n, r.from)
		}
	}
	if _, err := c.s.GetRange(c.ctx, c.prefix+"a", int64(len(checkBody))+9, make([]byte, 4)); !errors.Is(err, ErrRange) {
		c.report(err, "a ranged GET beyond the end is not refused as such")
	}
}

func (c *check) createOnly() {
	if err := c.put("create-only", checkBody, true); err != nil {
		c.report(err, "a create-only PUT (If-None-Match: *) of a free key failed")
		return
	}
	switch err := c.put("create-only", []byte("second"), true); {
	case err == nil:
		c.report(nil, "a create-only PUT (If-None-Match: *) overwrites what is there: use a store that honours conditional writes")
	case !errors.Is(err, ErrExists):
		c.report(err, "a create-only PUT (If-None-Match: *) of a taken key failed without saying that the key is taken")
	}
}

func (c *check) wrongChecksum() {
	key := c.prefix + "damaged"
	c.keys = append(c.keys, key)
	err := c.s.Put(c.ctx, key, bytes.NewReader(checkBody), PutOptions{CRC32C: CRC32C(checkBody) ^ 1})
	switch {
	case errors.Is(err, ErrCorrupt):
	case err == nil || aboutChecksums(err):
		c.report(err, "an upload with a wrong checksum is not refused as such: damage on the way would not be noticed (checksum=none accepts that)")
	default:
		c.report(err, "writing an object failed")
	}
}

// pages uses keys like those of segments. There are stores that put "a/b" before "a!b",
// since they sort folder by folder: no key of ours has such a neighbour.
func (c *check) pages() {
	want := []string{c.prefix + "list/1/b-1", c.prefix + "list/10/a-1", c.prefix + "list/2/a-1", c.prefix + "list/2/a-2"}
	for _, key := range want {
		if err := c.put(key[len(c.prefix):], checkBody, false); err != nil {
			c.report(err, "writing an object failed")
			return
		}
	}
	list := c.s.List
	if probe, ok := As[Probe](c.s); ok {
		list = func(ctx context.Context, prefix, after string, fn func(Info) bool) error {
			return probe.ListInPages(ctx, prefix, after, 2, fn)
		}
	}
	for from, after := range []string{"", want[0], want[1]} {
		var got []string
		err := list(c.ctx, c.prefix+"list/", after, func(i Info) bool { got = append(got, i.Key); return true })
		if err != nil {
			c.report(err, "LIST failed (with S3, ListBucket permission is needed)")
			return
		}
		if !slices.Equal(got, want[from:]) {
			c.report(nil, "LIST in pages after %q: expected %q, found %q", after, want[from:], got)
			return
		}
	}
}

func (c *check) parts() {
	probe, ok := As[Probe](c.s)
	if !ok {
		return // no multipart in such a store
	}
	body := bytes.Repeat([]byte("part"), PartBytesMin/4+100)
	key := c.prefix + "parts"
	c.keys = append(c.keys, key)
	if err := probe.PutInParts(c.ctx, key, bytes.NewReader(body), PutOptions{CRC32C: CRC32C(body)}); err != nil {
		c.report(err, "a multipart upload failed")
		return
	}
	p := make([]byte, 800)
	n, err := c.s.GetRange(c.ctx, key, PartBytesMin-200, p)
	if err != nil || !bytes.Equal(p[:n], body[PartBytesMin-200:][:min(800, len(body)-(PartBytesMin-200))]) {
		c.report(err, "a multipart upload reads back as other bytes than were written")
	}
	other := bytes.Repeat([]byte("trap"), PartBytesMin/4+100)
	switch err := probe.PutInParts(c.ctx, key, bytes.NewReader(other), PutOptions{CRC32C: CRC32C(other), IfAbsent: true}); {
	case err == nil:
		c.report(nil, "a create-only multipart upload (If-None-Match: * at its completion) overwrites")
	case !errors.Is(err, ErrExists):
		c.report(err, "a create-only multipart upload (If-None-Match: * at its completion) of a taken key failed without saying that the key is taken")
	}
}

// fresh repeats the same reads after each change of an object, so that a cache in front of the store shows.
// Fences and the state of a copy are objects that appear, change and go under one name.
func (c *check) fresh() {
	const name = "changing.json" // Some caches go by the extension, and those objects have this one.

	if !c.sees(name, nil, "it was never written") {
		return
	}

	for _, step := range []struct{ body, after string }{{"first", "it was written"}, {"the second", "it was replaced"}} {
		if err := c.put(name, []byte(step.body), false); err != nil {
			c.report(err, "writing an object failed")
			return
		}
		if !c.sees(name, []byte(step.body), step.after) {
			return
		}
	}

	// A deletion that fails is reported by deletes.
	if failed, err := c.s.Delete(c.ctx, []string{c.prefix + name}); err == nil && len(failed) == 0 {
		c.sees(name, nil, "it was deleted")
	}
}

// freshReads is how often each read is sent. A cache may keep only what is asked for repeatedly, as with nginx's proxy_cache_min_uses.
const freshReads = 5

// sees reports unless HEAD, GET and LIST always find an object with a body, or none if that is nil.
func (c *check) sees(name string, body []byte, after string) bool {
	for range freshReads {
		if !c.seesOnce(name, body, after) {
			return false
		}
	}
	return true
}

func (c *check) seesOnce(name string, body []byte, after string) bool {
	key, got := c.prefix+name, make([]byte, len(checkBody))

	info, headErr := c.s.Head(c.ctx, key)
	n, getErr := c.s.GetRange(c.ctx, key, 0, got)
	listed := false
	listErr := c.s.List(c.ctx, key, "", func(Info) bool { listed = true; return false })

	for _, read := range []struct {
		op      string
		err     error
		current bool
	}{
		{"HEAD", headErr, (headErr == nil) == (body != nil) && info.Size == int64(len(body))},
		{"GET", getErr, (getErr == nil) == (body != nil) && bytes.Equal(got[:n], body)},
		{"LIST", listErr, listed == (body != nil)},
	} {
		if read.err != nil && !errors.Is(read.err, ErrNotFound) {
			c.report(read.err, "%s failed", read.op)
			return false
		}
		if !read.current {
			c.report(nil, "%s does not show an object as it is after %s: turn off any cache between here and the store, or name the store's own address", read.op, after)
			return false
		}
	}
	return true
}

func (c *check) deletes() {
	failed, err := c.s.Delete(c.ctx, append([]string{c.prefix + "never-written"}, c.keys...))
	for key, kerr := range failed {
		c.report(kerr, "DELETE of %q failed (of a missing key it must succeed; DeleteObject permission is needed)", key)
		break
	}
	if err != nil {
		c.report(err, "DELETE of many keys failed")
	}
	if err != nil || len(failed) > 0 {
		return
	}
	err = c.s.List(c.ctx, c.prefix, "", func(i Info) bool {
		c.report(nil, "%q is listed after it was deleted", i.Key)
		return false
	})
	if err != nil {
		c.report(err, "LIST failed")
	}
	c.keys = nil
}

// cleanUp is the best effort after a failed check: its own failure was
// reported by deletes, or hides behind what made it necessary.
func (c *check) cleanUp() {
	if len(c.keys) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), cleanUpWithin)
		defer cancel()
		_, _ = c.s.Delete(ctx, c.keys)
	}
}
