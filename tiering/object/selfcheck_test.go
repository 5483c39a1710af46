package object_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// refusing is a store that refuses some of its PUTs, which it counts from 1.
type refusing struct {
	object.Store
	refuses func(put int) bool
	says    string
	puts    int
}

func (r *refusing) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	r.puts++
	if r.refuses(r.puts) {
		return object.NewError("put", key, object.ErrRefused, errors.New(r.says))
	}

	return r.Store.Put(ctx, key, body, o)
}

func TestSelfCheckOutlastsOneRefusalOfAnyPut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for refused := 1; ; refused++ {
			store := &refusing{Store: memory.New(memory.Options{}), says: "Conflict (HTTP 409)"}
			store.refuses = func(put int) bool { return put == refused }

			if problems := object.SelfCheck(t.Context(), store); problems != nil {
				t.Errorf("PUT %d was refused once: %v", refused, problems)
			}
			if store.puts < refused {
				return
			}
		}
	})
}

func TestSelfCheckAdvisesOnChecksumsOnlyIfTheyAreTheCause(t *testing.T) {
	const putWithWrongChecksum = 4

	for says, advised := range map[string]bool{
		"Conflict (HTTP 409)": false,
		"InvalidRequest (HTTP 400): x-amz-checksum-crc32c is not supported": true,
	} {
		for _, from := range []int{1, putWithWrongChecksum} {
			store := &refusing{Store: memory.New(memory.Options{}), says: says}
			store.refuses = func(put int) bool { return put >= from }

			var problems error
			for _, finding := range object.Try(t.Context(), store) {
				problems = errors.Join(problems, errors.Join(finding.Wrong...))
			}
			if problems == nil || strings.Contains(problems.Error(), "checksum=none") != advised {
				t.Errorf("%q from PUT %d on: expected advice on checksums to be %v, found %v", says, from, advised, problems)
			}
		}
	}
}

func TestSelfCheckGivesAWrongResultNoSecondChance(t *testing.T) {
	creates := 0
	store := lying{Store: memory.New(memory.Options{}), put: func(o *object.PutOptions) {
		if o.IfAbsent {
			creates++
			o.IfAbsent = creates != 2
		}
	}}

	problems := errors.Join(object.SelfCheck(t.Context(), store)...)
	if problems == nil || !strings.Contains(problems.Error(), "overwrites") {
		t.Errorf("expected the one overwrite to be reported, found %v", problems)
	}
}

type slowListing struct{ object.Store }

func (slowListing) List(_ context.Context, prefix, _ string, _ func(object.Info) bool) error {
	return object.NewError("list", prefix, object.ErrUnavailable, context.DeadlineExceeded)
}

func TestSelfCheckBlamesNoPermissionForATimeout(t *testing.T) {
	err := errors.Join(object.SelfCheck(t.Context(), slowListing{memory.New(memory.Options{})})...)
	if !errors.Is(err, object.ErrUnavailable) || strings.Contains(err.Error(), "permission") {
		t.Errorf("expected a store that is unavailable, and no other cause, found %v", err)
	}
}

// caching is a store behind a cache, which keeps the first response to one kind of request.
type caching struct {
	object.Store
	op string
	// missing keeps the responses that find nothing, and otherwise those that find something.
	missing bool
	// seesPuts forgets an object when it is uploaded, as HTTP asks of a cache. A DELETE of many objects has another URL.
	seesPuts bool
	// only is what a request must contain to be kept, and minUses how many such requests pass before.
	only    string
	minUses int
	kept    map[string]response
}

type response struct {
	infos []object.Info
	body  []byte
	err   error
}

func (c *caching) through(op, request string, ask func() response) response {
	if op != c.op || !strings.Contains(request, c.only) {
		return ask()
	}
	if c.minUses--; c.minUses >= 0 {
		return ask()
	}

	r, found := c.kept[request]
	if !found {
		r = ask()
	}
	if c.missing == (r.err != nil || len(r.infos)+len(r.body) == 0) {
		c.kept[request] = r
	}
	return r
}

func (c *caching) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if c.seesPuts {
		clear(c.kept)
	}
	return c.Store.Put(ctx, key, body, o)
}

func (c *caching) Head(ctx context.Context, key string) (object.Info, error) {
	r := c.through("HEAD", key, func() response {
		info, err := c.Store.Head(ctx, key)
		return response{infos: []object.Info{info}, err: err}
	})
	return r.infos[0], r.err
}

func (c *caching) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	r := c.through("GET", fmt.Sprint(key, offset, len(p)), func() response {
		body := make([]byte, len(p))
		n, err := c.Store.GetRange(ctx, key, offset, body)
		return response{body: body[:n], err: err}
	})
	return copy(p, r.body), r.err
}

func (c *caching) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	r := c.through("LIST", prefix+" "+after, func() (r response) {
		r.err = c.Store.List(ctx, prefix, after, func(i object.Info) bool { r.infos = append(r.infos, i); return true })
		return r
	})
	for _, info := range r.infos {
		if !fn(info) {
			break
		}
	}
	return r.err
}

func TestACacheIsNamedAndKeepsNoBrokerFromStarting(t *testing.T) {
	for _, op := range []string{"HEAD", "GET", "LIST"} {
		for _, cache := range []caching{{}, {missing: true}, {seesPuts: true}, {only: ".json"}, {only: "changing", minUses: 10}} {
			cache.Store, cache.op, cache.kept = memory.New(memory.Options{}), op, map[string]response{}

			if problems := object.SelfCheck(t.Context(), &cache); len(problems) > 0 {
				t.Errorf("a cache for %s: expected the brokers' self-check to pass, found %v", op, problems)
			}

			var problems []error
			for _, f := range object.Try(t.Context(), &cache) {
				problems = append(problems, f.Wrong...)
			}
			if len(problems) != 1 || !strings.Contains(problems[0].Error(), op+" does not show") {
				t.Errorf("a cache for %s (missing objects: %v, sees PUTs: %v): expected it to be named, found %v", op, cache.missing, cache.seesPuts, problems)
			}
		}
	}
}

func TestCheckFreshNamesACacheAndLeavesNothing(t *testing.T) {
	store := memory.New(memory.Options{})
	if err := object.CheckFresh(t.Context(), store); err != nil {
		t.Errorf("expected a store without a cache to pass, found %v", err)
	}

	err := object.CheckFresh(t.Context(), &caching{Store: store, op: "LIST", missing: true, kept: map[string]response{}})
	if err == nil || !strings.Contains(err.Error(), "turn off any cache") {
		t.Errorf("expected the cache to be named, found %v", err)
	}

	err = store.List(t.Context(), "", "", func(i object.Info) bool {
		t.Errorf("expected an empty store, found %s", i.Key)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
}
