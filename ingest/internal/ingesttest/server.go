package ingesttest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
)

// Server serves one handler on loopback, over a Cluster and a Cold.
type Server struct {
	Wire       *wire.Server
	Partitions *backend.Partitions
	Cluster    *Cluster
	Cold       *Cold
	Logs       *wiretest.Log
	Logger     *slog.Logger
	Addr       string // set by Start
}

// NewServer returns a server without a handler. It sets the options that a test has left empty.
func NewServer(cluster *Cluster, o wire.Options) *Server {
	s := &Server{Cluster: cluster, Cold: NewCold(), Logs: &wiretest.Log{}}
	s.Partitions = &backend.Partitions{Cluster: cluster, Replicas: cluster, Cold: s.Cold}
	s.Logger = slog.New(slog.NewTextHandler(s.Logs, nil))
	o.MaxRequestBytes, o.RequestMemory, o.MaxIdle = 16<<20, cmp.Or(o.RequestMemory, 512<<20), 10*time.Minute
	o.Logger, o.Now = s.Logger, time.Now
	o.Limits = func(string, string) wire.Limits {
		return wire.Limits{All: wire.NoLimit, OnListener: wire.NoLimit, FromHost: wire.NoLimit, Rate: wire.NoLimit, RateOnListener: wire.NoLimit}
	}
	s.Wire = wire.New(o)
	return s
}

// Start serves a handler until the test ends. Then it closes the server, calls closed unless that
// is nil, and checks that no memory or subscription is left.
func (s *Server) Start(t testing.TB, api wire.API, closed func()) {
	t.Helper()
	s.Wire.Register([]wire.API{api})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.Addr = l.Addr().String()
	served := make(chan error, 1)
	go func() { served <- s.Wire.Serve(l, wire.Listener{}) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Wire.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; !errors.Is(err, wire.ErrServerClosed) {
			t.Errorf("serve: %v", err)
		}
		if closed != nil {
			closed()
		}
		if !s.Wire.Idle() {
			t.Error("requests or responses still hold memory")
		}
		s.Cluster.CheckUnsubscribed(t)
	})
}
