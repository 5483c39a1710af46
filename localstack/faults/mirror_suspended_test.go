package faults_test

import (
	"bufio"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

func TestACutOverThatWasSuspendedComparesTheKeysAgain(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"log.cleaner.backoff.ms": "100"})
	m.create("orders", 1, "cleanup.policy=compact", "max.compaction.lag.ms=1", "delete.retention.ms=1000")
	m.kilobytes("orders", "erased")

	var refusal strings.Builder
	cmd := exec.CommandContext(m.ctx, binary, "mirror", "--from", m.from[0], "-b", m.to[0], "--cut-over", "--quiet-for=0", "--ask")
	cmd.Stderr = &refusal
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	must(t, errors.Join(errIn, errOut, cmd.Start()))

	for lines := bufio.NewScanner(out); lines.Scan(); {
		if !strings.Contains(lines.Text(), "press Enter") {
			continue
		}

		must(t, cmd.Process.Signal(syscall.SIGSTOP))
		m.eraseWithoutATrace()
		must(t, cmd.Process.Signal(syscall.SIGCONT))

		_, err := fmt.Fprintln(in)
		must(t, err)
	}

	if err := cmd.Wait(); err == nil || !strings.Contains(refusal.String(), "1 key would come back") {
		t.Fatalf("expected a refusal for the erased key, found %v: %s", err, &refusal)
	}
}

func TestAMirrorThatACutOverHasOvertakenLeavesItsOffsets(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 100))

	var groups []string
	for i := range 50 {
		groups = append(groups, fmt.Sprintf("group-%02d", i))
		m.commit(m.source, groups[i], 10)
	}

	following := exec.CommandContext(m.ctx, binary, "mirror", "--from", m.from[0], "-b", m.to[0])
	must(t, following.Start())
	for first := groups[0]; m.target.FetchManyOffsets(m.ctx, first)[first].Fetched["orders"][0].At != 10; {
		must(t, m.ctx.Err())
	}
	must(t, following.Process.Signal(syscall.SIGSTOP))

	for _, group := range groups {
		m.commit(m.source, group, 90)
	}
	m.mustMirror("--cut-over", "--quiet-for=0")
	must(t, following.Process.Signal(syscall.SIGCONT))
	must(t, following.Wait())

	found := m.target.FetchManyOffsets(m.ctx, groups...)
	setBack := slices.DeleteFunc(groups, func(group string) bool { return found[group].Fetched["orders"][0].At == 90 })
	if len(setBack) > 1 {
		t.Errorf("expected an old offset at most in the group whose commit was under way, found one in %v", setBack)
	}
}

// eraseWithoutATrace returns once the source has neither the key's value nor its tombstone.
func (m *migration) eraseWithoutATrace() {
	producer := m.client(m.from)
	m.kilobytes("orders", "tick") // This is for a fetch that is under way.
	must(m.t, producer.ProduceSync(m.ctx, &kgo.Record{Topic: "orders", Key: []byte("erased")}).FirstErr())

	erased := fmt.Sprintf("%d", []byte("erased"))
	must(m.t, faults.Until(m.ctx, "the source has dropped the tombstone", func() error {
		// Only new records bring about another round of compaction.
		tick := &kgo.Record{Topic: "orders", Key: []byte("tick"), Value: []byte{}}
		must(m.t, producer.ProduceSync(m.ctx, tick).FirstErr())

		for _, record := range m.committed(m.from, "orders", tick.Offset+1) {
			if strings.Contains(record, erased) {
				return errors.New("the key is still there")
			}
		}
		return nil
	}))
}
