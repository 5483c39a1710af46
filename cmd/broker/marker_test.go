package broker

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// refused tells whether err says that the store is another one, and why.
func refused(t *testing.T, err error, parts ...string) {
	t.Helper()
	if !errors.Is(err, marker.ErrOtherStore) {
		t.Fatalf("expected a refusal of the store, found %v", err)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("expected %q in the refusal, found %v", part, err)
		}
	}
}

// markedOptions are a lone broker's, with stores that it checks.
func markedOptions(t *testing.T, uploads object.Store) Options {
	t.Helper()
	c := brokerConfig(t, 1, 1)
	c.StoreURL = "file:///unused"
	return Options{Config: c, Metadata: metadatamemory.New(), Uploads: uploads, Cold: object.NewCounted(memory.New(memory.Options{})), Logger: slog.New(slog.DiscardHandler)}
}

func TestBrokerRefusesAnotherStore(t *testing.T) {
	o := markedOptions(t, memory.New(memory.Options{}))
	b, err := Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	right, url := o.Uploads, o.Config.StoreURL
	o.Uploads, o.Config.StoreURL = memory.New(memory.Options{}), "file:///mistyped"
	b, err = Start(t.Context(), o)
	if err == nil {
		err = errors.Join(errors.New("it started"), b.Close())
	}
	refused(t, err, "broker 1", "lacks this cluster's cluster.json")
	o.Uploads, o.Config.StoreURL = right, url
	if b, err = Start(t.Context(), o); err != nil {
		t.Fatalf("with its own store again: %v", err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
}

// A broker starts while the store is away and puts nothing into it until it has
// seen the marker: then it goes on, or ends if the store is another cluster's.
func TestStoreIsCheckedOnceItAnswers(t *testing.T) {
	t.Parallel()
	for name, whose := range map[string]string{"nobody's": "", "another cluster's": "another"} {
		t.Run(name, func(t *testing.T) {
			inner := memory.New(memory.Options{})
			if whose != "" {
				if err := marker.New(inner, metadatamemory.New(), whose, slog.New(slog.DiscardHandler)).Start(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			store := faulty.New(inner, 1)
			store.SetAway(true)
			o := markedOptions(t, store)
			// Without a cluster it would wait: the store may have one.
			if _, err := metadata.EnsureCluster(t.Context(), o.Metadata, metadata.ClusterInfo{ID: "ours"}); err != nil {
				t.Fatal(err)
			}
			b, err := Start(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := b.Close(); err != nil {
					t.Errorf("close: %v", err)
				}
			}()
			until(t, b.Ready)
			if puts := store.Counts(object.OpPut).Calls; puts != 0 {
				t.Errorf("%d PUTs into a store that is not known yet", puts)
			}
			if said := strings.Join(b.observed.Remarks(), "\n"); !strings.Contains(said, "not known whether") {
				t.Errorf("expected a remark on the store, found %q", said)
			}
			store.SetAway(false)
			select {
			case <-b.marker.Known():
				if whose != "" {
					t.Error("another cluster's store was accepted")
				}
				if said := b.observed.Remarks(); len(said) != 0 {
					t.Errorf("the store is known, and still remarked on: %q", said)
				}
			case err := <-b.Failed():
				if whose == "" {
					t.Fatal(err)
				}
				refused(t, err, "belongs to cluster another")
			case <-time.After(time.Minute):
				t.Fatal("the store answers, and was not checked within a minute")
			}
		})
	}
}

// At an unchanged store.url, no response of the store keeps a broker from starting again. It says what is
// wrong, changes nothing there, and takes nothing for lost.
func TestABrokerThatHasServedAlwaysStarts(t *testing.T) {
	marked := func(body []byte) *faulty.Store {
		store := memory.New(memory.Options{})
		if err := store.Put(t.Context(), format.MarkerKey, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); err != nil {
			t.Fatal(err)
		}
		return faulty.New(store, 1)
	}
	forbidden := marked([]byte("unread"))
	forbidden.SetHook(func(op faulty.Op) error { return object.NewError("get", op.Key, object.ErrDenied, nil) })
	for said, store := range map[string]*faulty.Store{
		"lacks this cluster's":       faulty.New(memory.New(memory.Options{}), 1),
		"belongs to cluster another": marked(format.Marker{Cluster: "another", ID: "its"}.Encode()),
		format.ErrCorrupt.Error():    marked([]byte("<html>")),
		object.ErrDenied.Error():     forbidden,
	} {
		t.Run(said, func(t *testing.T) {
			t.Parallel()
			o := markedOptions(t, memory.New(memory.Options{}))
			b, err := Start(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			until(t, b.Ready)
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			o.Uploads, o.Cold = store, store
			if b, err = Start(t.Context(), o); err != nil {
				t.Fatal(err)
			}
			until(t, b.Ready)
			until(t, remarked([]*Broker{b}, said, true))
			_, unread := b.cold.GetRange(t.Context(), "segment", 0, make([]byte, 1))
			_, undeleted := b.uploads.Delete(t.Context(), []string{format.MarkerKey})
			if !errors.Is(unread, object.ErrUnavailable) || !errors.Is(undeleted, object.ErrUnavailable) {
				t.Errorf("expected the store to count as away, found %v and %v", unread, undeleted)
			}
			if err := b.Close(); err != nil {
				t.Error(err)
			}
			if n := store.Counts(object.OpPut).Calls + store.Counts(object.OpDelete).Calls; n > 0 {
				t.Errorf("%d requests would have changed the store", n)
			}
		})
	}
}
