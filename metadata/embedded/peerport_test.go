package embedded_test

import (
	"context"
	"errors"
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"thermocline/metadata/embedded"
)

// withFreeFiles runs f while this process can open only so many more files.
func withFreeFiles(t *testing.T, free int, f func()) {
	t.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: min(limit.Cur, 1000), Max: limit.Max}); err != nil {
		t.Fatal(err)
	}

	var held []*os.File
	for {
		file, err := os.Open(os.DevNull)
		if err != nil {
			break
		}
		held = append(held, file)
	}

	var err error
	for i, file := range held {
		if i == free {
			f()
		}
		err = errors.Join(err, file.Close())
	}
	if err := errors.Join(err, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)); err != nil {
		t.Fatal(err)
	}
}

// It is not parallel, since it takes the files of the whole process.
func TestThePeerPortOutlivesALackOfFiles(t *testing.T) {
	ctx := bounded(t)
	c := embedded.Config{DataDir: t.TempDir(), PeerAddr: freePorts(t, 1)[0], TLS: brokersTLS(t)}
	s := start(ctx, t, c)
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}

	client := &http.Client{Timeout: 300 * time.Millisecond, Transport: &http.Transport{TLSClientConfig: c.TLS.Client, DisableKeepAlives: true}}
	ask := func(context.Context) (int, error) {
		response, err := client.Get("https://" + c.PeerAddr + "/members")
		if err != nil {
			return 0, err
		}
		return response.StatusCode, response.Body.Close()
	}
	answered(ctx, t, ask)

	for free := 1; free <= 4; free++ {
		withFreeFiles(t, free, func() { _, _ = ask(ctx) }) // it may fail meanwhile

		if status := answered(ctx, t, ask); status != http.StatusOK {
			t.Errorf("after %d free files: expected 200, found %d", free, status)
		}
	}

	stranger := c.TLS.Client.Clone()
	stranger.GetClientCertificate = nil
	client.Transport = &http.Transport{TLSClientConfig: stranger}
	if status, err := ask(ctx); err == nil {
		t.Errorf("expected a client without a certificate to be refused, found %d", status)
	}
	closeServer(t, s)
}
