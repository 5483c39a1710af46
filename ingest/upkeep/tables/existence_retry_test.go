package tables

import (
	"context"
	"errors"
	"slices"
	"testing"

	"thermocline/tiering/object"
)

// refusingKey is a store that fails to write one object.
type refusingKey struct {
	object.Store
	key string
}

func (s refusingKey) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if key == s.key {
		return object.ErrUnavailable
	}
	return s.Store.Put(ctx, key, body, o)
}

func TestATablesExistenceIsRecordedAfterAFailedWrite(t *testing.T) {
	p := newUpserts(t)
	p.log.put(0, p.clock.UnixMilli(), []byte("ann"), []byte("1"))
	key := existenceKey(p.Bucket, p.Prefix(p.topic))

	p.Store = refusingKey{p.store, key}
	if _, err := p.maintain(t.Context(), p.topic, &p.progress); !errors.Is(err, object.ErrUnavailable) {
		t.Fatalf("expected the write to fail, found %v", err)
	}

	p.Store = p.store
	p.commitRecord("bob", "2")
	if keys := p.store.Keys(); !slices.Contains(keys, key) {
		t.Errorf("expected %s, found %v", key, keys)
	}
}
