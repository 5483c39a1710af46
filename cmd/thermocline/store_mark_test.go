package main

import (
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
)

func TestStoreMarkMarksOnlyAStoreWithoutAMarker(t *testing.T) {
	url := "file://" + t.TempDir()
	expectError(t, "store mark --store "+url+" --cluster=-c", "--store-id")

	cmd := root()
	cmd.SetArgs([]string{"store", "mark", "--store", url, "--cluster=-c", "--store-id=first"})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	expectError(t, "store mark --store "+url+" --cluster=-c --store-id=second", "nothing was changed")

	store, err := openExisting(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	if found, err := marker.Read(t.Context(), store); err != nil || found != (format.Marker{Cluster: "-c", ID: "first", Remade: true}) {
		t.Errorf("expected the first marker, found %+v, %v", found, err)
	}
}
