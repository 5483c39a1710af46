package nameserver

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Only so many abandoned queries wait at once. Each must free its place, or no late response would be heard after those.
func TestLateResponsesAreHeardAfterManyAbandonedQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watch
		w.hurries("other")

		for i := range 2 * lingeringMax {
			conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := conn.WriteTo([]byte{0}, conn.LocalAddr()); err != nil { // This is the late response.
				t.Fatal(err)
			}

			w.note("slow", time.Now())
			query := exchange{UDPConn: conn, watch: &w, server: "slow", abandoned: true}
			if err := query.Close(); err != nil {
				t.Fatal(err)
			}

			synctest.Wait()
			if w.hurries("slow") {
				t.Fatalf("query %d: expected the full wait for a server that has responded, found the short one", i+1)
			}
		}
	})
}
