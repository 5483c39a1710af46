package bench

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/localstack/ports"
)

// freeAddrs are different ones. The system may give out a port twice that is closed in between.
func freeAddrs(t *testing.T, count int) (addrs []string) {
	t.Helper()
	first, err := ports.Take(count)
	if err != nil {
		t.Fatal(err)
	}
	for i := range count {
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", first+i))
	}
	return addrs
}

// TestFloorAcknowledgesEveryFrame runs the three nodes in this process: every
// frame sent must be acknowledged once, in order.
func TestFloorAcknowledgesEveryFrame(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	addrs := freeAddrs(t, 3)
	ended := make(chan error, len(addrs))
	for i, a := range addrs {
		var followers []string
		if i == 0 {
			followers = addrs[1:]
		}
		dir := t.TempDir()
		go func() { ended <- FloorNode(ctx, a, dir, followers) }()
	}
	for _, a := range addrs[1:] { // followers listen before the leader is asked
		waitListening(t, a)
	}
	waitListening(t, addrs[0])
	conn, err := net.Dial("tcp", addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if delays, err := floorPaced(ctx, conn, 64e6, 200*time.Millisecond); err != nil || len(delays) != 200 {
		t.Fatalf("expected 200 frames acknowledged, found %d, error %v", len(delays), err)
	}
	cancel()
	for range addrs {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// TestFloorFeelsAStall has a node stand still for 2 % of the time. Half of the frames of that
// time wait for at least half of it, so that is the p99.
func TestFloorFeelsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall = 100 * time.Millisecond
		client, node := net.Pipe()
		defer client.Close()
		votes := newFloorVotes(node, 0)
		go readFloor(node, func(f frame) {
			if f.seq == 1000 {
				<-time.After(stall)
			}
			votes.cast(f.seq)
		})
		delays, err := floorPaced(t.Context(), client, 1e6, 50*stall)
		if p99 := delays.At(0.99); err != nil || (p99-stall/2).Abs() > time.Millisecond {
			t.Fatalf("expected a p99 of %v, found %v, error %v", stall/2, p99, err)
		}
	})
}

func waitListening(t *testing.T, addr string) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s does not listen: %v", addr, err)
		}
	}
}

func TestDelaysAt(t *testing.T) {
	d := Delays{5, 1, 4, 2, 3}
	if d.At(0) != 1 || d.At(0.5) != 3 || d.At(0.99) != 5 {
		t.Fatalf("got %v %v %v", d.At(0), d.At(0.5), d.At(0.99))
	}
}
