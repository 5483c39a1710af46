package tables

import (
	"fmt"
	"strings"
	"testing"

	"thermocline/metadata"
	"thermocline/tiering/object"
	faultystore "thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// A planned promotion goes through them while clients wait.
func TestSmallTablesShareAListingAndALargeOneIsPassedOver(t *testing.T) {
	const small, large = 200, 5000

	store := faultystore.New(memory.New(memory.Options{}), 1)
	b := Bucket{Store: store, Cluster: "c"}
	put := func(key string) { must(t, store.Put(t.Context(), key, strings.NewReader(""), object.PutOptions{})) }

	put(b.root() + "a stranger's")
	for number := range small + 1 {
		prefix := b.Prefix(&metadata.Topic{Name: fmt.Sprintf("t%03d", number), ID: metadata.TopicID{byte(number)}})

		files := 3
		if number == small/2 {
			files = large
		}
		for file := range files {
			put(fmt.Sprintf("%sdata/%05d", prefix, file))
		}
	}

	listings := 0
	store.SetHook(func(faultystore.Op) error {
		listings++
		return nil
	})

	var found []metadata.TopicID
	must(t, b.eachTable(t.Context(), func(prefix string, id metadata.TopicID, first object.Info) error {
		if id[0] != byte(len(found)) || first.Key != prefix+"data/00000" {
			t.Errorf("expected the first object of table %d, found %s", len(found), first.Key)
		}
		found = append(found, id)
		return nil
	}))

	if len(found) != small+1 || listings > 3 {
		t.Errorf("expected %d tables in at most 3 listings, found %d in %d", small+1, len(found), listings)
	}
}
