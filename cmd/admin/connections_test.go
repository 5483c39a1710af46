package admin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// Who opens connections and leaves them keeps nobody from asking: the one that has
// been silent longest makes room.
func TestHTTPConnectionsAreBounded(t *testing.T) {
	const most, opened = 4, 20
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("ok")) }))
	conns := newConnections(most)
	server.Config.ConnState = conns.changed
	server.Start()
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	var held []net.Conn
	for i := range opened {
		c, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		held = append(held, c)
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("connection %d of %d, all others silent: %v", i+1, opened, err)
		}
		resp.Body.Close()
		// The server knows in a moment that this one is silent, and who was closed.
		for settled := false; !settled; {
			conns.mu.Lock()
			open, silent, want := len(conns.open), 0, min(i+1, most)
			for _, o := range conns.open {
				if !o.busy {
					silent++
				}
			}
			conns.mu.Unlock()
			settled = open == want && silent == want
			select {
			case <-look.C:
			case <-ctx.Done():
				t.Fatalf("%d connections are open, %d silent, expected %d", open, silent, want)
			}
		}
	}
	for _, c := range held[:opened-most] {
		if _, err := io.Copy(io.Discard, c); err != nil && !errors.Is(err, net.ErrClosed) && !strings.Contains(err.Error(), "reset") {
			t.Fatal(err)
		}
	}
}

// Who stalls in as many requests as there are connections keeps nobody from a health check.
func TestStalledRequestsMakeRoom(t *testing.T) {
	const most = 4
	begun := make(chan struct{}, most+1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { begun <- struct{}{} }))
	server.Config.ConnState = newConnections(most).changed
	server.Start()
	defer server.Close()
	stranger := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	for range most {
		c, err := stranger.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n")
		<-begun
	}
	resp, err := server.Client().Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}
