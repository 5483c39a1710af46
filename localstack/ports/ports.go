// Package ports gives out TCP ports of the loopback interface that a test or a
// local cluster can rely on: a broker that restarts finds its port free.
//
// Asking the kernel for a free port is not enough. Between that moment and the
// listening, and whenever a server is down, any outgoing connection may be given
// the port, or another process that looks for one. So ports come from below the
// range of outgoing connections, in blocks that a process holds by a lock on a file
// until it ends.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"

	"thermocline/wal/vfs/system"
)

const (
	lowest, end = 10_000, 30_000
	blockLen    = 50
	blocks      = (end - lowest) / blockLen
)

// block is what this process gives ports from. Those before next are never given
// again: their servers may be down for a moment.
var block struct {
	sync.Mutex
	locks     []*os.File // held until the process ends
	next, end int
}

// Take returns the first of n neighbouring ports, at most 50, that belong to this
// process from now on.
func Take(n int) (first int, err error) {
	if n < 1 || n > blockLen {
		return 0, fmt.Errorf("ports: expected to be asked for 1 to %d, found %d", blockLen, n)
	}
	block.Lock()
	defer block.Unlock()
	for range 2 * blocks {
		if block.next+n > block.end {
			if err := nextBlock(); err != nil {
				return 0, err
			}
		}
		first = block.next
		if taken := busy(first, n); taken >= 0 { // by a process that knows nothing of this
			block.next = taken + 1
			continue
		}
		block.next += n
		return first, nil
	}
	return 0, fmt.Errorf("ports: no %d free ports in a row between %d and %d", n, lowest, end)
}

// nextBlock locks a block that no process has.
func nextBlock() error {
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("thermocline-ports-%d", os.Getuid()))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("ports: %w", err)
	}
	start := rand.IntN(blocks)
	for i := range blocks {
		number := (start + i) % blocks
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("%d.lock", number)), os.O_CREATE|os.O_RDWR|syscall.O_CLOEXEC, 0o644)
		if err != nil {
			return fmt.Errorf("ports: %w", err)
		}
		if err := system.TryLock(f); err != nil {
			if err = f.Close(); err != nil {
				return fmt.Errorf("ports: %w", err)
			}
			continue
		}
		block.locks = append(block.locks, f)
		block.next = lowest + number*blockLen
		block.end = block.next + blockLen
		return nil
	}
	return errors.New("ports: every block is in use: too many processes ask for ports")
}

// busy returns the last of n ports on which somebody listens, or -1.
func busy(first, n int) int {
	// A child that is forked now would keep the port until its exec. Elsewhere net.Listen takes this lock itself,
	// and it must not be taken twice.
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}

	for p := first + n - 1; p >= first; p-- {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", p))
		if err != nil || l.Close() != nil {
			return p
		}
	}
	return -1
}
