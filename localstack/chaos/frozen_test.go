//go:build chaos

package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

// TestDisksThatFreeze: a disk call that hangs holds up its own thread, and not the process.
func TestDisksThatFreeze(t *testing.T) {
	// A call that bypasses Go's runtime would stop everything at the next garbage collection. So those are frequent.
	// The fault holds up every pread, also that with which Go's monitor thread follows the CPU limit in
	// /sys/fs/cgroup. No frozen disk does that, so the thread is told not to look.
	w, _ := start(t, *seed, processes.Options{Env: []string{"GOGC=10", "GODEBUG=updatemaxprocs=0"}})
	const frozen = 0
	must(t, await(t.Context(), "the broker leads a shard", func() error {
		if !w.pages.leads(frozen) {
			return errors.New("it leads none")
		}
		return nil
	}))

	disk := &w.host(frozen).Disk
	disk.Set(hosts.DiskFault{Of: hosts.Reads | hosts.Writes | hosts.Syncs, Delay: 10 * patience})
	defer disk.Set(hosts.DiskFault{})

	must(t, await(t.Context(), "the broker says that its disk hangs", func() error {
		if err := w.pages.ready(t.Context(), frozen); err == nil || !strings.Contains(err.Error(), "hangs") {
			return fmt.Errorf("/readyz: %w", err)
		}
		return nil
	}))
	must(t, more(disk.Hits(), 0))
	must(t, await(t.Context(), "it answers", func() error { return answers(t.Context(), w, frozen) }))

	disk.Set(hosts.DiskFault{})
	must(t, w.AwaitWhole(t.Context()))
}

// answers is nil if a broker answers /healthz, and a Metadata request on a new connection.
func answers(ctx context.Context, w *World, broker int) error {
	if _, err := w.pages.page(ctx, broker, "/healthz"); err != nil {
		return err
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(w.Bootstrap()[broker]))
	if err != nil {
		return err
	}
	defer cl.Close()

	ctx, cancel := context.WithTimeout(ctx, pageWithin)
	defer cancel()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return more(int64(len(resp.Topics)), 0)
}
