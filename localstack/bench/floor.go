package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"thermocline/wal/vfs/system"
)

// The floor: a leader and two followers, each a process of its own, that do
// nothing a log could leave out. A client sends frames; the leader copies each
// to both followers and to its own file, one write and one fdatasync for all
// that has come meanwhile; it acknowledges a frame when two of three have
// synced it. So it shows what the machine leaves to a broker that keeps that promise.

const (
	floorFile    = 256 << 20 // each process writes around in a file of this size, written once before
	floorQueue   = 64        // frames waiting for the disk
	floorMaxSize = 1 << 20
	floorFrames  = 1000 // a second, at a fixed rate of bytes
)

// frame is a length, a sequence number and bytes.
type frame struct {
	seq  uint64
	data []byte
}

// FloorNode runs one node until ctx ends: a follower, or a leader if followers
// are named.
func FloorNode(ctx context.Context, listen, dir string, followers []string) error {
	ln, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	defer ln.Close()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	disk, err := newFloorDisk(filepath.Join(dir, "floor"))
	if err != nil {
		return err
	}
	defer disk.close()
	for {
		conn, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		// A leader that has its majority leaves with the last acknowledgements unread, which resets the connection.
		if err := serveFloor(ctx, conn, disk, followers); err != nil && ctx.Err() == nil && !errors.Is(err, syscall.ECONNRESET) {
			return err
		}
	}
}

// serveFloor handles one upstream connection to its end: one client, or one leader.
func serveFloor(ctx context.Context, conn net.Conn, disk *floorDisk, followers []string) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	votes := newFloorVotes(conn, len(followers))
	var peers []net.Conn
	for _, addr := range followers {
		p, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer p.Close()
		peers = append(peers, p)
		go votes.follow(p)
	}
	todo := make(chan frame, floorQueue)
	done := make(chan error, 1)
	go func() { done <- disk.run(todo, votes.cast) }()
	queues := startFloorSenders(peers)
	err := readFloor(conn, func(f frame) {
		for _, q := range queues {
			q <- f
		}
		todo <- f
	})
	close(todo)
	for _, q := range queues {
		close(q)
	}
	if derr := <-done; err == nil {
		err = derr
	}
	return err
}

func startFloorSenders(peers []net.Conn) []chan frame {
	var queues []chan frame
	for _, p := range peers {
		q := make(chan frame, floorQueue)
		queues = append(queues, q)
		go func() {
			for f := range q {
				if err := writeFrame(p, f); err != nil {
					for range q { // the leader's next read fails too; do not block it
					}
					return
				}
			}
		}()
	}
	return queues
}

func readFloor(r io.Reader, emit func(frame)) error {
	var head [12]byte
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			if err == io.EOF {
				return nil
			}
			return err
		}
		n := binary.LittleEndian.Uint32(head[:])
		if n > floorMaxSize {
			return fmt.Errorf("bench: a frame of %d bytes, at most %d", n, floorMaxSize)
		}
		// Buffers are not returned to the pool: several readers share a frame,
		// and the garbage collector's share is part of the floor.
		buf := make([]byte, n)
		if _, err := io.ReadFull(r, buf); err != nil {
			return err
		}
		emit(frame{binary.LittleEndian.Uint64(head[4:]), buf})
	}
}

func writeFrame(w net.Conn, f frame) error {
	var head [12]byte
	binary.LittleEndian.PutUint32(head[:], uint32(len(f.data)))
	binary.LittleEndian.PutUint64(head[4:], f.seq)
	bufs := net.Buffers{head[:], f.data}
	_, err := bufs.WriteTo(w)
	return err
}

// floorVotes counts synced copies of frames in order and answers upstream with
// the last sequence number that a majority has.
type floorVotes struct {
	mu    sync.Mutex
	up    net.Conn
	have  []uint64 // own disk first, then followers
	acked uint64
}

func newFloorVotes(up net.Conn, followers int) *floorVotes {
	return &floorVotes{up: up, have: make([]uint64, 1, 1+followers)}
}

func (v *floorVotes) cast(seq uint64) { v.set(0, seq) }

func (v *floorVotes) set(who int, seq uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.have[who] = seq
	best := v.have[0]
	if len(v.have) == 3 {
		best = max(min(v.have[0], v.have[1]), min(v.have[0], v.have[2]), min(v.have[1], v.have[2]))
	}
	if best > v.acked {
		v.acked = best
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], best)
		_, _ = v.up.Write(b[:]) // a client that went away ends the read loop
	}
}

func (v *floorVotes) follow(p net.Conn) {
	v.mu.Lock()
	who := len(v.have)
	v.have = append(v.have, 0)
	v.mu.Unlock()
	var b [8]byte
	for {
		if _, err := io.ReadFull(p, b[:]); err != nil {
			return
		}
		v.set(who, binary.LittleEndian.Uint64(b[:]))
	}
}

// floorDisk is a prewritten file and the position in it.
type floorDisk struct {
	f   *os.File
	pos int64
}

func newFloorDisk(path string) (*floorDisk, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	chunk := make([]byte, 1<<20)
	for range floorFile / len(chunk) {
		if _, err := f.Write(chunk); err != nil {
			return nil, err
		}
	}
	return &floorDisk{f: f}, f.Sync()
}

func (d *floorDisk) close() { d.f.Close(); os.Remove(d.f.Name()) }

// run writes all frames that are waiting with one vectored write and one
// fdatasync, and reports the last of them.
func (d *floorDisk) run(todo <-chan frame, synced func(uint64)) error {
	var iov [][]byte
	for f := range todo {
		iov = append(iov[:0], f.data)
		size, last := len(f.data), f.seq
	drain:
		for size < 8<<20 {
			select {
			case more, ok := <-todo:
				if !ok {
					break drain
				}
				iov, size, last = append(iov, more.data), size+len(more.data), more.seq
			default:
				break drain
			}
		}
		if d.pos+int64(size) > floorFile {
			d.pos = 0
		}
		if err := system.WriteAt(d.f, iov, d.pos); err != nil {
			return err
		}
		if err := system.SyncData(d.f); err != nil {
			return err
		}
		d.pos += int64(size+4095) &^ 4095
		synced(last)
	}
	return nil
}

// floorFlood sends frames of size for a while, as fast as they are acknowledged with
// about window of them under way, and returns each one's delay.
func floorFlood(ctx context.Context, conn net.Conn, size, window int, d time.Duration) (Delays, error) {
	return floorClient(conn, size, window, func(offer func()) {
		for begin := time.Now(); time.Since(begin) < d && ctx.Err() == nil; {
			offer()
		}
	})
}

// floorPaced sends a frame each millisecond, rate bytes a second, and returns each one's
// delay. Like a Kafka producer it goes on taking frames while none is acknowledged. If it
// waited, a stall would delay a few frames and not all of its time, and miss the p99.
func floorPaced(ctx context.Context, conn net.Conn, rate float64, d time.Duration) (Delays, error) {
	const every = time.Second / floorFrames
	frames := int(d / every)
	return floorClient(conn, int(rate*every.Seconds()), frames, func(offer func()) { pace(ctx, frames, 1/every.Seconds(), offer) })
}

// floorClient sends a frame of size for each offer that load makes, and returns the delays
// from offer to acknowledgement. An offer waits while window frames are unacknowledged.
func floorClient(conn net.Conn, size, window int, load func(offer func())) (delays Delays, err error) {
	unsent, unacked := make(chan uint64, window), make(chan time.Time, window)
	var both sync.WaitGroup
	var sendErr error
	both.Go(func() {
		data := make([]byte, size)
		for seq := range unsent {
			if sendErr == nil {
				sendErr = writeFrame(conn, frame{seq, data})
			}
		}
	})
	both.Go(func() {
		var acked uint64
		for offered := range unacked {
			for err == nil && acked <= uint64(len(delays)) {
				err = binary.Read(conn, binary.LittleEndian, &acked)
			}
			if err == nil {
				delays = append(delays, time.Since(offered))
			}
		}
	})
	var seq uint64
	load(func() {
		seq++
		unacked <- time.Now()
		unsent <- seq
	})
	close(unsent)
	close(unacked)
	both.Wait()
	return delays, errors.Join(sendErr, err)
}
