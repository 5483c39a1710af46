package checkup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"thermocline/cmd/datadir"
	"thermocline/wal/vfs"
	"thermocline/wal/vfs/system"
)

const (
	// syncs are timed, for syncsWithin at most, each after a sleep of syncPause.
	syncs       = 400
	syncsWithin = 2 * time.Second
	syncPause   = 2 * time.Millisecond
	// ackGoal is what 99 of 100 acknowledgements should stay under.
	ackGoal = 10 * time.Millisecond
	// slowSync is what a spinning disk takes: each acknowledgement waits for one.
	slowSync = 10 * time.Millisecond
	// littleRoom is the least default budget of a log.
	littleRoom = 1 << 30
	// skewMax is more than clocks that are kept in time differ by, and than the whole
	// seconds in which HTTP tells the time hide.
	skewMax = 5 * time.Second

	keepTime = "run chrony or systemd-timesyncd on every machine: no record is lost by a wrong clock, but retention, certificates and the store's signatures depend on it"
)

// Disk looks at the volume on which dir is, or would be made: its kind, its room, how
// long an fdatasync takes, and whether the machine stalls.
func Disk(ctx context.Context, dir string) []Finding {
	for errors.Is(system.Writable(dir), fs.ErrNotExist) && filepath.Dir(dir) != dir {
		dir = filepath.Dir(dir)
	}
	found := disk(ctx, vfs.OS(dir), dir)
	switch system.FileSystem(dir) {
	case "tmpfs":
		found = append(found, Found("disk", Warning, "%s is in memory (tmpfs): a power cut empties it", dir).Do("put data.dir on a disk"))
	case "nfs":
		found = append(found, Found("disk", Warning, "%s is on NFS", dir).Do("put data.dir on a local disk: replicas must fail independently"))
	}
	return found
}

func disk(ctx context.Context, volume vfs.FS, dir string) []Finding {
	total, free, err := volume.Space(".")
	if err != nil {
		return []Finding{Found("disk", Problem, "%s: %v", dir, err).Do(diskRemedy(err))}
	}
	room := Found("disk", OK, "%s: %s of %s are free", dir, size(free), size(total))
	switch {
	case free < 3*uint64(datadir.Headroom(total)):
		room.Level, room.Remedy = Problem, diskRemedy(syscall.ENOSPC)
	case free < littleRoom:
		room.Level, room.Remedy = Warning, "make room, or set wal.max.bytes to what the volume can hold"
	}
	began := time.Now()
	times, overslept, err := timeSyncs(ctx, volume)
	if err != nil {
		return []Finding{room, Found("disk", Problem, "%s cannot be written: %v", dir, err).Do(diskRemedy(err))}
	}
	median := times[len(times)/2]
	speed := Found("disk", OK, "fdatasync takes %v, the slowest of %d took %v", median, len(times), times[len(times)-1])
	if median > slowSync {
		speed.Level, speed.Remedy = Warning, "each acknowledgement waits for one: put data.dir on an SSD that nothing else keeps busy"
	}
	return []Finding{room, speed, latency(times, overslept, time.Since(began))}
}

// latency says whether any broker could keep ackGoal here. Both lists are in order.
func latency(syncs, overslept []time.Duration, watched time.Duration) Finding {
	// A record is late if it comes more than ackGoal before a stall ends. It then needs a synced write of its own.
	usual := syncs[(len(syncs)-1)/2]
	percentLate := func(stalls []time.Duration) float64 {
		var late time.Duration
		for _, stall := range stalls {
			late += min(max(stall+usual-ackGoal, 0), stall)
		}
		return 100 * late.Seconds() / watched.Seconds()
	}
	byDisk, bySleep := percentLate(syncs), percentLate(overslept)

	seen := fmt.Sprintf("in %v, a sleeping thread woke up to %v late, and a synced write took up to %v",
		watched.Round(100*time.Millisecond), overslept[len(overslept)-1], syncs[len(syncs)-1])
	if byDisk+bySleep <= 1 {
		return Found("latency", OK, "this machine can keep an ack p99 of %v, as far as its stalls go: %s", ackGoal, seen)
	}

	remedy := "give the broker processors of its own: look for other busy processes, a container's CPU limit, and steal time"
	if byDisk > bySleep {
		remedy = "give data.dir a faster disk, or one that nothing else writes to"
	}
	return Found("latency", Warning, "this machine cannot keep an ack p99 of %v now: its stalls alone would make %.1f %% of the acks later\n%s", ackGoal, byDisk+bySleep, seen).Do(remedy)
}

// timeSyncs writes a block at a time, as an idle log does, and sleeps in between. It returns how long
// the writes took and how late it woke up, each in order.
func timeSyncs(ctx context.Context, volume vfs.FS) (times, overslept []time.Duration, err error) {
	name := ".checkup-" + rand.Text()
	f, err := volume.Create(name)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), volume.Remove(name)) }()
	ctx, cancel := context.WithTimeout(ctx, syncsWithin)
	defer cancel()
	block := [][]byte{make([]byte, 4096)}
	for len(times) == 0 || len(times) < syncs && ctx.Err() == nil {
		due := time.Now().Add(syncPause)
		time.Sleep(syncPause)
		overslept = append(overslept, time.Since(due).Round(time.Microsecond))

		began := time.Now()
		if _, err := f.WriteAtv(block, 0); err != nil {
			return nil, nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, nil, err
		}
		times = append(times, time.Since(began).Round(time.Microsecond))
	}

	slices.Sort(times)
	slices.Sort(overslept)
	return times, overslept, nil
}

func diskRemedy(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return "the volume is full: make room, but delete nothing in data.dir; the broker takes records again by itself"
	case errors.Is(err, syscall.EROFS):
		return "the volume is read-only: dmesg says why; check it and mount it read-write, and the broker comes back by itself"
	case errors.Is(err, syscall.EIO):
		return "the disk fails (dmesg, smartctl): if it lasts, start the broker on a new one with an empty data.dir, and the others fill it"
	case errors.Is(err, fs.ErrPermission):
		return "run this as the user that the broker runs as, and give that user the directory (chown -R)"
	}
	return ""
}

func size(n uint64) string {
	if n < 1<<30 {
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}

// Clock asks the kernel whether somebody keeps its clock in time.
func Clock() Finding {
	synchronized, within, err := system.Clock()
	switch {
	case err != nil:
		return Found("clock", Warning, "the kernel does not tell whether its clock is synchronized: %v", err).Do(keepTime)
	case !synchronized:
		return Found("clock", Warning, "not synchronized").Do(keepTime)
	}
	return Found("clock", OK, "synchronized, to within %v", within)
}

// skew holds this machine's clock against another that was read since asked.
func skew(whose string, theirs, asked time.Time) []Finding {
	if by := max(asked.Sub(theirs), time.Until(theirs)); by > skewMax {
		return []Finding{Found("clock", Warning, "differs from that of %s by %v", whose, by.Round(time.Second)).Do(keepTime)}
	}
	return nil
}

// Ports tries to listen at each host:port.
func Ports(addrs ...string) (found []Finding) {
	for _, addr := range addrs {
		l, err := net.Listen("tcp", addr)
		switch {
		case err == nil:
			defer l.Close() // at the end: two of them may be the same
			found = append(found, Found("port", OK, "%s is free", addr))
		case errors.Is(err, syscall.EADDRINUSE):
			found = append(found, Found("port", Problem, "%s is in use", addr).Do("`ss -ltnp` shows the process: stop that, or choose another port"))
		case errors.Is(err, os.ErrPermission):
			found = append(found, Found("port", Problem, "%v", err).Do("choose a port from 1024 on"))
		default:
			found = append(found, Found("port", Problem, "%v", err).Do("listen on an address of this machine, or on 0.0.0.0"))
		}
	}
	return found
}
