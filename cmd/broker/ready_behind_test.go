package broker

import (
	"context"
	"fmt"
	"testing"

	"thermocline/wal/vfs"
)

func TestReadinessNamesAReplicaThatIsOutOfSync(t *testing.T) {
	const line = "is out of sync here"

	w := newWard(t, 3)
	disk := vfs.NewFaulty(vfs.OS(w.brokers[2].cfg.DataDir), nil)
	w.stop(2)
	w.start(2, disk)
	until(t, w.brokers[2].Ready)

	var port Admin
	port.Export(w.brokers[2])

	hanging, answer := context.WithCancel(w.ctx)
	defer answer()
	disk.SetJudge(func(vfs.Op) error { <-hanging.Done(); return nil })
	w.write(1)
	until(t, func() error { return says(port.remarks(), line) })

	answer()
	until(t, func() error {
		if remarks := port.remarks(); says(remarks, line) == nil {
			return fmt.Errorf("expected all replicas to be in sync again, found %q", remarks)
		}
		return nil
	})
}
