package lives

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"thermocline/metadata/schema"
	"thermocline/tiering/schemalog"
)

// registry is what clients were told by the schema registry, in all histories of a life.
type registry struct {
	// rand is a source of its own, so that the registry does not change what else a seed does.
	rand *rand.Rand
	// meanings has each id that was ever given, and due those that must still resolve.
	meanings map[int32]string
	due      map[int32]bool
	// given are the ids by the key of the entry that has them.
	given map[string]int32
	// clusters name those that write into this bucket: the present one, and former ones that may live on.
	clusters []string
	// lost tells that entries have been taken away.
	lost bool
}

func newRegistry(seed uint64) *registry {
	return &registry{rand: rand.New(rand.NewPCG(seed, 2)), meanings: map[int32]string{}, due: map[int32]bool{}, given: map[string]int32{}}
}

// openRegistry starts the registry of a broker that has nothing but the bucket.
func (l *life) openRegistry(cluster string) (_ *schemalog.Log, stop func()) {
	log := schemalog.New(schemalog.Options{Store: l.bucket, Cluster: clusterID, Life: cluster, Logger: quiet})
	ctx, cancel := context.WithCancel(l.ctx)
	ended := make(chan struct{})
	go func() { log.Run(ctx); close(ended) }()
	return log, func() { cancel(); <-ended }
}

func (l *life) schemaEntries() []string {
	return slices.DeleteFunc(slices.Clone(l.bucket.Keys()), func(key string) bool { return !strings.HasPrefix(key, clusterID+"/schemas/entries/") })
}

// useRegistry sometimes registers a schema, and checks all that clients were told.
func (l *life) useRegistry(always bool) {
	r, info := l.registry, l.broker.view.Cluster().Info
	if !always && r.rand.IntN(8) != 0 {
		return
	}
	cluster := schemalog.LifeOf(info)
	if !slices.Contains(r.clusters, cluster) {
		r.clusters = append(r.clusters, cluster)
	}
	if r.rand.IntN(4) == 0 {
		cluster = r.clusters[r.rand.IntN(len(r.clusters))]
	}
	log, stop := l.openRegistry(cluster)
	defer stop()
	request := schema.Request{Subject: fmt.Sprint("s", len(r.meanings)), Schema: schema.Schema{Text: fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, len(r.meanings))}}
	stored, err := log.Change(l.ctx, func(s *schema.State) (*schema.Proposal, error) {
		_, p, err := s.Register(request)
		return p, err
	})
	l.must(err)
	id, entries := stored.Definition.ID, l.schemaEntries()
	if l.note("a schema gets the id %d", id); r.meanings[id] != "" {
		l.failf("the id %d has meant %s, and is given to %s", id, r.meanings[id], request.Text)
	}
	r.meanings[id], r.due[id], r.given[entries[len(entries)-1]] = request.Text, true, id
	for id, text := range r.meanings {
		if d, err := log.Cached().Find(schema.Tag{ID: id}); err == nil && d.Text != text || err != nil && r.due[id] {
			l.failf("the id %d: expected %s, found %v, %v", id, text, d, err)
		}
	}
}

// loseNewestSchemas sometimes makes the bucket a copy that was taken before the last registrations.
// The former clusters stay with the original.
func (l *life) loseNewestSchemas() {
	r, entries := l.registry, l.schemaEntries()
	if len(entries) == 0 || r.rand.IntN(2) == 0 {
		return
	}
	for _, key := range entries[r.rand.IntN(len(entries)):] {
		l.note("the copy lacks the schema %d", r.given[key])
		l.bucket.take(key)
		r.due[r.given[key]] = false
	}
	r.clusters, r.lost = nil, true
}
