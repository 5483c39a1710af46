package hosts

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Access is a set of kinds of system calls.
type Access uint8

// The kinds. Plain read and write are left alone: sockets use them too.
const (
	Reads Access = 1 << iota
	Writes
	Syncs
)

var accessOf = map[int32]Access{
	unix.SYS_PREAD64: Reads, unix.SYS_PREADV: Reads,
	unix.SYS_PWRITE64: Writes, unix.SYS_PWRITEV: Writes,
	unix.SYS_PWRITEV2: Writes | Syncs, unix.SYS_IO_SUBMIT: Writes | Syncs, // the log calls both with RWF_DSYNC
	unix.SYS_FSYNC: Syncs, unix.SYS_FDATASYNC: Syncs,
}

// DiskFault is what happens to calls of some kinds: they wait for Delay, then fail with
// Err, or go on if that is 0.
type DiskFault struct {
	Of    Access
	Delay time.Duration
	Err   unix.Errno
}

// Disk decides the fate of a host's calls.
type Disk struct {
	listener int
	fault    atomic.Pointer[lasting]
	hits     atomic.Int64
}

type lasting struct {
	DiskFault
	over chan struct{}
}

// Set replaces the fault in force, and ends the waits for it. The zero value is a sound disk.
func (d *Disk) Set(f DiskFault) {
	if old := d.fault.Swap(&lasting{f, make(chan struct{})}); old != nil {
		close(old.over)
	}
}

// Hits counts the calls that have met a fault.
func (d *Disk) Hits() int64 { return d.hits.Load() }

// notification and response are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	notification struct {
		id   uint64
		_    [2]uint32
		call int32
		_    [60]byte
	}
	response struct {
		id    uint64
		_     int64
		errno int32
		flags uint32
	}
)

// intercept puts the filter on the calling thread.
func (d *Disk) intercept() error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the call's number
	for call := range accessOf {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(call), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// As with a real disk, no signal but SIGKILL ends the wait.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("seccomp filter (Linux 5.19 or later): %w", errno)
	}
	d.listener = int(fd)
	return nil
}

// serve answers the kernel's questions until ctx ends. One that cannot be fetched or
// answered was of a thread that has been interrupted, and asks again, or killed.
func (d *Disk) serve(ctx context.Context) {
	defer unix.Close(d.listener)
	var late sync.WaitGroup
	defer late.Wait()
	const pollMillis = 200
	for ctx.Err() == nil {
		var asked notification
		ready := []unix.PollFd{{Fd: int32(d.listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, pollMillis); err != nil || ready[0].Revents&unix.POLLIN == 0 || !d.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&asked)) {
			continue
		}
		f := d.fault.Load()
		if f == nil || f.Of&accessOf[asked.call] == 0 {
			d.answer(asked.id, 0)
			continue
		}
		d.hits.Add(1)
		late.Go(func() {
			select {
			case <-time.After(f.Delay):
			case <-f.over:
			case <-ctx.Done():
			}
			d.answer(asked.id, f.Err)
		})
	}
}

func (d *Disk) answer(id uint64, errno unix.Errno) {
	r := response{id: id, errno: -int32(errno)}
	if errno == 0 {
		r.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	}
	d.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r))
}

func (d *Disk) ioctl(request uintptr, arg unsafe.Pointer) bool {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(d.listener), request, uintptr(arg)); errno != unix.EINTR {
			return errno == 0
		}
	}
}

// Volume is a file system in memory, by the directory that it is mounted on.
type Volume string

// volumeSize is what a Volume may hold; it takes only what it does hold.
const volumeSize = "size=4g"

// Mount makes the volume, and its directory.
func (v Volume) Mount() error {
	if !Isolated() {
		return errNotIsolated
	}
	if err := os.MkdirAll(string(v), 0o755); err != nil {
		return err
	}
	return v.mount(0, volumeSize)
}

// Fill leaves no room on it, but what is deleted from now on.
func (v Volume) Fill() (err error) {
	for range 100 { // it cannot be smaller than what it holds, which may just have grown
		var st unix.Statfs_t
		if err := unix.Statfs(string(v), &st); err != nil {
			return fmt.Errorf("hosts: volume %s: %w", v, err)
		}
		if err = v.mount(unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", max(1, st.Blocks-st.Bfree))); err == nil {
			break
		}
	}
	return err
}

// Protect mounts it read-only. No file on it may be open for writing.
func (v Volume) Protect() error { return v.mount(unix.MS_REMOUNT|unix.MS_RDONLY, volumeSize) }

// Free undoes Fill and Protect.
func (v Volume) Free() error { return v.mount(unix.MS_REMOUNT, volumeSize) }

// Unmount ends the volume, with all that is on it.
func (v Volume) Unmount() error { return unix.Unmount(string(v), unix.MNT_DETACH) }

func (v Volume) mount(flags uintptr, options string) error {
	if err := unix.Mount("volume", string(v), "tmpfs", flags, options); err != nil {
		return fmt.Errorf("hosts: volume %s, %s: %w", v, options, err)
	}
	return nil
}
