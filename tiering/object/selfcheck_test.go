package object_test

import (
	"context"
	"errors"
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
