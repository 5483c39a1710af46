package tlsconn

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"testing"
)

type counted struct {
	net.Conn
	calls, bytes int
}

func (c *counted) Write(b []byte) (int, error) {
	c.calls, c.bytes = c.calls+1, c.bytes+len(b)
	return c.Conn.Write(b)
}

func TestBuffersShareRecordsAndCalls(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, key)
	if err != nil {
		t.Fatal(err)
	}
	sent := make([]byte, 1<<20)
	rand.Read(sent)
	for _, piece := range []int{10, recordBytes + 1, len(sent)} {
		here, there := net.Pipe()
		got := make(chan []byte)
		go func() {
			b, _ := io.ReadAll(Client(there, &tls.Config{InsecureSkipVerify: true}))
			got <- b
		}()
		socket := &counted{Conn: here}
		c := Server(socket, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}
		socket.calls = 0
		_, err := Write(c, new(net.Buffers(slices.Collect(slices.Chunk(sent, piece)))))
		if c.Close(); err != nil || !bytes.Equal(<-got, sent) {
			t.Errorf("pieces of %d bytes did not arrive: %v", piece, err)
		}
		if socket.calls > len(sent)/callBytes+1 || socket.bytes > len(sent)*101/100 {
			t.Errorf("pieces of %d bytes: %d calls with %d bytes", piece, socket.calls, socket.bytes)
		}
		if _, err := Write(c, &net.Buffers{{1}}); err == nil {
			t.Error("a write to a closed connection succeeds")
		}
	}
}
