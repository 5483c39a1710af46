package transport

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// overheard is a connection that keeps what was written to it.
type overheard struct {
	net.Conn
	said bytes.Buffer
}

func (o *overheard) Write(b []byte) (int, error) {
	o.said.Write(b)
	return o.Conn.Write(b)
}

// TestStrangersAreTurnedAway: whoever does not know the secret is told nothing but
// that, gets no message through, and is not remembered.
func TestStrangersAreTurnedAway(t *testing.T) {
	w := newWorld(t)
	n := w.add(5, nil)
	h := hello{version: protocolVersion, lane: laneUrgent, from: 9, to: 5, cluster: "test"}
	frame, err := AppendFrame(nil, heartbeat(1, 9, 5, 1<<40))
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{"another secret", string(testSecret[1:]), ""} {
		conn := call(t, n)
		if err := knock(conn, h, []byte(secret)); !errors.Is(err, errSecret) {
			t.Fatalf("secret %q: %v", secret, err)
		}
		_, _ = conn.Write(frame)
		if rest, _ := io.ReadAll(conn); len(rest) != 0 {
			t.Fatalf("a stranger is told %x", rest)
		}
	}
	// What a peer said once is worth nothing later.
	peer := &overheard{Conn: call(t, n)}
	if err := knock(peer, h, testSecret); err != nil {
		t.Fatal(err)
	}
	again := call(t, n)
	if _, err := again.Write(append(peer.said.Bytes(), frame...)); err != nil {
		t.Fatal(err)
	}
	told, _ := io.ReadAll(again)
	if want := 2*answerLen + nonceLen; len(told) != want || status(told[answerLen+nonceLen+6]) != statusSecret {
		t.Fatalf("a repeated handshake is answered with %x", told)
	}
	for _, a := range [][]byte{told, told[answerLen+nonceLen:]} {
		if a, err := readAnswer(bytes.NewReader(a)); err != nil || a.replica != 0 {
			t.Fatalf("a stranger is told of replica %d, %v", a.replica, err)
		}
	}
	if _, err := peer.Conn.Write(frame); err != nil { // the peer itself goes on
		t.Fatal(err)
	}
	next(t, n.rec.in)
	if s := n.peerStats(9); s.Accepts != 1 || s.FramesIn != 1 {
		t.Fatalf("%+v", s)
	}
}

// impostor listens at replica's address and answers each connection by hand.
func (w *world) impostor(replica uint64, answer func(conn net.Conn) error) <-chan error {
	w.t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.addrs[replica] = ln.Addr().String()
	w.mu.Unlock()
	out, ended := make(chan error, 100), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_ = conn.SetDeadline(time.Now().Add(patience))
			out <- answer(conn)
			conn.Close()
		}
	}()
	w.t.Cleanup(func() { ln.Close(); <-ended })
	return out
}

// TestImpostorsGetNoMessage: who listens must prove himself too, and cannot do it
// with the proof that he was given.
func TestImpostorsGetNoMessage(t *testing.T) {
	for name, reply := range map[string]func(conn net.Conn, h *hello) error{
		"a welcome at once": func(conn net.Conn, h *hello) error {
			_, err := conn.Write((&answer{version: protocolVersion, replica: h.to}).append(nil))
			return err
		},
		"the dialler's own proof": func(conn net.Conn, h *hello) error {
			ask := answer{version: protocolVersion, status: statusProve}
			if _, err := conn.Write(append(ask.append(nil), make([]byte, nonceLen)...)); err != nil {
				return err
			}
			var mac [macLen]byte
			if _, err := io.ReadFull(conn, mac[:]); err != nil {
				return err
			}
			_, err := conn.Write(append((&answer{version: protocolVersion, replica: h.to}).append(nil), mac[:]...))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			a := w.add(1, nil)
			got := w.impostor(2, func(conn net.Conn) error {
				h, err := readHello(conn)
				if err == nil {
					err = reply(conn, &h)
				}
				if rest, _ := io.ReadAll(conn); err == nil && len(rest) > 0 {
					err = fmt.Errorf("was sent %x", rest)
				}
				return err
			})
			a.Send(heartbeat(1, 1, 2, 7))
			if err := next(t, got); err != nil {
				t.Fatal(err)
			}
			next(t, a.rec.unreachable)
			eventually(t, "reason logged", func() bool { return strings.Contains(a.logs.String(), "another cluster secret") })
		})
	}
}

// TestStrangersDoNotKeepPeersOut: many connections that say nothing, and go on
// coming, hold a bounded number of places and no peer's.
func TestStrangersDoNotKeepPeersOut(t *testing.T) {
	w := newWorld(t)
	b := w.add(2, nil)
	held := func() int {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.inbound)
	}
	for range 10 * maxStrangers {
		call(t, b)
	}
	eventually(t, "only the newest strangers are left", func() bool { return held() == maxStrangers })
	a := w.add(1, nil)
	for i := range uint64(3) {
		a.Send(heartbeat(1, 1, 2, i))
		if in := next(t, b.rec.in); in.HW != i {
			t.Fatalf("found %+v", in)
		}
	}
	if s := a.peerStats(2); s.Connects != 1 || s.ConnectFailures != 0 {
		t.Fatalf("the peer came through with %+v", s)
	}
	if s := b.Stats(); len(s.Peers) != 1 {
		t.Fatalf("remembered: %+v", s.Peers)
	}
	eventually(t, "those who stay silent are gone", func() bool { return held() == 1 })
}

// TestStrangersCutNobodyOff: a peer that has come through has no place among those
// that wait at the door, and none to lose.
func TestStrangersCutNobodyOff(t *testing.T) {
	w := newWorld(t)
	a, b := w.add(1, nil), w.add(2, nil)
	a.Send(heartbeat(1, 1, 2, 1))
	next(t, b.rec.in)
	waiting := b.door.Len
	eventually(t, "nobody waits", func() bool { return waiting() == 0 })
	for range maxStrangers + 1 {
		call(t, b)
	}
	eventually(t, "the door is full", func() bool { return waiting() == maxStrangers })
	a.Send(heartbeat(1, 1, 2, 2))
	next(t, b.rec.in)
	if s := a.peerStats(2); s.Connects != 1 {
		t.Fatalf("the peer had to come again: %+v", s)
	}
}

// TestRefusalsInTheLog: a stranger who comes again and again does not fill it.
func TestRefusalsInTheLog(t *testing.T) {
	var r refusals
	now, told := time.Unix(1000, 0), 0
	for range 1000 {
		if r.tell(now) {
			told++
		}
	}
	if told != refusalLines || !r.tell(now.Add(refusalPause)) || r.tell(now.Add(refusalPause)) {
		t.Fatalf("%d lines at once, expected %d, and one more after %v", told, refusalLines, refusalPause)
	}
}

// TestSecretIsChanged: brokers are restarted one by one, first with both secrets,
// then with the new one; at each step all of them hear each other.
func TestSecretIsChanged(t *testing.T) {
	before, after := [][]byte{testSecret}, [][]byte{[]byte("the next secret")}
	both := append(after[:1:1], before...)
	for i, step := range [][2][][]byte{{before, both}, {both, both}, {both, after}} {
		w := newWorld(t)
		a := w.add(1, func(o *Options) { o.Secrets = step[0] })
		b := w.add(2, func(o *Options) { o.Secrets = step[1] })
		a.Send(heartbeat(1, 1, 2, 1))
		next(t, b.rec.in)
		b.Send(heartbeat(1, 2, 1, 1))
		next(t, a.rec.in)
		if a.peerStats(2).ConnectFailures+b.peerStats(1).ConnectFailures != 0 {
			t.Fatalf("step %d: a connection failed", i)
		}
	}
}

// helloV1 is what replica 9 of an older binary says to replica 5.
const helloV1 = "54435048010001040900000000000000050000000000000074657374a842d56f"

// TestOlderBinary: while the metadata says that a broker runs one, both sides speak
// as it does. Nobody else gets through without proof.
func TestOlderBinary(t *testing.T) {
	w := newWorld(t)
	n := w.add(5, nil)
	old, err := hex.DecodeString(helloV1)
	if err != nil {
		t.Fatal(err)
	}
	frame, err := AppendFrame(nil, heartbeat(1, 9, 5, 3))
	if err != nil {
		t.Fatal(err)
	}
	for _, upgraded := range []bool{false, true} {
		w.mu.Lock()
		w.old[9] = !upgraded
		w.mu.Unlock()
		conn := call(t, n)
		if _, err := conn.Write(old); err != nil {
			t.Fatal(err)
		}
		a, err := readAnswer(conn)
		if err != nil || (a.status == statusWelcome) == upgraded || (a.replica == 0) != upgraded {
			t.Fatalf("upgraded %v: %+v, %v", upgraded, a, err)
		}
		if upgraded {
			break
		}
		if _, err := conn.Write(frame); err != nil {
			t.Fatal(err)
		}
		if in := next(t, n.rec.in); in.HW != 3 {
			t.Fatalf("%+v", in)
		}
	}
	// The other way: it refuses what it does not know, and is asked again.
	w.mu.Lock()
	w.old[9] = true
	w.mu.Unlock()
	got := w.impostor(9, func(conn net.Conn) error {
		var head [helloFixed]byte
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return err
		}
		a := answer{version: unprovenVersion, status: statusVersion, replica: 9}
		if head[4] == unprovenVersion {
			a.status = statusWelcome
			if _, err := io.CopyN(io.Discard, conn, int64(head[7])+4); err != nil {
				return err
			}
		}
		if _, err := conn.Write(a.append(nil)); err != nil || a.status != statusWelcome {
			return err
		}
		in, err := (&frameReader{r: conn, bufs: n.bufs}).next()
		if err == nil && in.HW != 8 {
			err = fmt.Errorf("found %+v", in)
		}
		return err
	})
	n.Send(heartbeat(1, 5, 9, 8))
	for range 2 {
		if err := next(t, got); err != nil {
			t.Fatal(err)
		}
	}
}
