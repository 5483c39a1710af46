package cli

import (
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestASilentSeedLeavesTheNextItsTime(t *testing.T) {
	var seeds [2]*net.TCPListener
	for i := range seeds {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		seeds[i] = listener
	}

	c := Cluster{Bootstrap: seeds[0].Addr().String() + "," + seeds[1].Addr().String()}
	client, err := c.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if c.ping(t.Context(), client, time.Second) == nil {
		t.Error("expected an error, since neither responds")
	}

	_ = seeds[1].SetDeadline(time.Now().Add(5 * time.Second))
	conn, err := seeds[1].Accept()
	if err != nil {
		t.Fatalf("the second seed was not asked: %v", err)
	}
	_ = conn.Close()
}

func TestARefusalIsNotHiddenByASeedThatIsDown(t *testing.T) {
	untrusted, down := httptest.NewTLSServer(nil), httptest.NewServer(nil)
	defer untrusted.Close()
	down.Close()
	a, b := untrusted.Listener.Addr().String(), down.Listener.Addr().String()

	for _, seeds := range []string{a + "," + b, b + "," + a} {
		c := Cluster{Bootstrap: seeds}
		if _, err := c.Client(t.Context(), kgo.DialTLS()); err == nil || !strings.Contains(err.Error(), "of "+a+" is not trusted") {
			t.Errorf("%s: expected the certificate as the cause, found %v", seeds, err)
		}
	}
}
