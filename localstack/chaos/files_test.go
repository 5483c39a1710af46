//go:build chaos

package chaos

import (
	"errors"
	"strings"
	"testing"

	"thermocline/localstack/processes"
)

// TestDisksWithoutFileDescriptors: the embedded etcd gives up when it cannot list its files, which it
// does twice a minute. The fault of a schedule is seldom that long. The broker comes back by itself.
func TestDisksWithoutFileDescriptors(t *testing.T) {
	w, c := start(t, *seed, processes.Options{})
	heal, err := w.Inject(t.Context(), "no-files", *seed)
	must(t, err)

	must(t, await(t.Context(), "its etcd gives up", func() error {
		log, err := readFrom(w.Brokers[w.lastVictim].LogFile, 0)
		if err == nil && !strings.Contains(log, "the embedded etcd cannot go on") {
			err = errors.New("the log does not say so")
		}
		return err
	}))

	must(t, heal())
	must(t, w.AwaitWhole(t.Context()))
	must(t, c.AwaitProgress(t.Context(), Everybody))
	must(t, c.Verify(t.Context()))
}
