package upkeep

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/metadata/settings"
)

func TestHowLongAPromotedClusterSparesOrphans(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		promoted metadata.Promotion
		want     time.Duration
	}{
		"whole":                      {metadata.Promotion{Keep: day, Whole: true}, day + time.Hour},
		"whole, with a short keep":   {metadata.Promotion{Keep: time.Second, Whole: true}, time.Hour},
		"not whole":                  {metadata.Promotion{Keep: day}, 7 * day},
		"not whole, with a long one": {metadata.Promotion{Keep: 30 * day}, 30*day + time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.promoted.At = time.Now().Add(time.Second - c.want)
			u := promotedUpkeep(t, c.promoted)
			if !u.spares() {
				t.Errorf("%s: orphans go before %v", name, c.want)
			}
			if c.promoted.Whole && u.ErasureAgeLimit() < c.want {
				t.Errorf("%s: erasure counts as late after %v, while it has to wait", name, u.ErasureAgeLimit())
			}

			<-time.After(10 * time.Minute)
			if u.spares() {
				t.Errorf("%s: orphans stay for longer than %v", name, c.want)
			}
		})
	}
}

func promotedUpkeep(t *testing.T, p metadata.Promotion) *Upkeep {
	store := memory.New()
	info := metadata.ClusterInfo{ID: "c", Created: p.At, Restored: metadata.Restoration{Cut: 2, At: p.At, Shards: 1, Promoted: p}}
	if _, err := metadata.EnsureCluster(t.Context(), store, info); err != nil {
		t.Fatal(err)
	}

	view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(view.Close)

	unchanged := &settings.InForce{Version: view.Revision, Config: func(string) map[string]string { return nil }}
	return New(Options{View: view, Settings: unchanged, DeleteDelay: time.Hour})
}
