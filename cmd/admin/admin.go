// Package admin is the HTTP port of a process: the console and its API, metrics for
// Prometheus, health, the state of its brokers as JSON, and profiles. Package gate says who
// gets what: only the console's files and the codes of the health checks are for everybody.
package admin

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	otelprom "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/catalog"
	"thermocline/cmd/console/api"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/console/web"
)

// Server serves the port.
type Server struct {
	port    *Port
	meters  *sdkmetric.MeterProvider
	mux     *http.ServeMux
	gate    *gate.Gate
	catalog *catalog.Catalog
}

// Options are what the port shows.
type Options struct {
	// Metrics are read at each scrape.
	Metrics sdkmetric.Producer
	// Ready decides /readyz: the error says what is not well. Remarks are added to its
	// answer when all is well enough.
	Ready   func() error
	Remarks func() []string
	// Status is served as JSON on /status.
	Status func() any
	// Station is that of a broker in service, or the error says why there is none.
	Station func() (*survey.Station, error)
	// Tables are those of a broker in service, or nil. The field may be nil too.
	Tables func() *catalog.Source
	// Rules say who gets in; nil while no broker has started.
	Rules func() *gate.Rules
	// TLS, if set, is all that the port speaks.
	TLS *tls.Config
}

// Start listens on addr.
func Start(addr string, o Options) (*Server, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	exporter, err := otelprom.New(otelprom.WithRegisterer(registry), otelprom.WithoutScopeInfo(), otelprom.WithProducer(o.Metrics))
	if err != nil {
		return nil, err
	}
	a := &Server{mux: http.NewServeMux(), gate: gate.New(o.Rules)}
	if o.Tables != nil {
		a.catalog = catalog.New(a.gate, o.Tables)
	}
	if err := a.route(registry, o); err != nil {
		return nil, err
	}
	a.meters = sdkmetric.NewMeterProvider(sdkmetric.WithReader(exporter))
	if a.port, err = Listen(addr, o.TLS, httpConns, http.HandlerFunc(a.serve)); err != nil {
		return nil, errors.Join(err, a.meters.Shutdown(context.Background()))
	}
	return a, nil
}

// ownErrors passes on what the server logs, but for the line that any stranger can cause.
type ownErrors struct{}

func (ownErrors) Write(line []byte) (int, error) {
	if !bytes.Contains(line, []byte("TLS handshake error")) {
		slog.Warn("the HTTP server reports an error", "error", string(bytes.TrimSpace(line)))
	}
	return len(line), nil
}

// serve tells browsers to keep, run and frame nothing; the console's page allows itself more.
func (a *Server) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	if a.catalog != nil && catalog.Wants(r) {
		a.catalog.ServeHTTP(w, r)
		return
	}
	a.mux.ServeHTTP(w, r)
}

func (a *Server) route(registry *prometheus.Registry, o Options) error {
	a.mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	a.mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		_, stranger := a.gate.Admit(r, gate.Scrape)
		switch err := o.Ready(); {
		case err != nil && stranger != nil:
			http.Error(w, "not ready\n"+stranger.Error(), http.StatusServiceUnavailable)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		case stranger != nil:
			fmt.Fprintln(w, "ready")
		default:
			fmt.Fprintln(w, strings.Join(append([]string{"ready"}, o.Remarks()...), "\n"))
		}
	})
	a.Page("/status", o.Status)
	a.guard("GET /metrics", gate.Scrape, promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP)
	a.guard("/debug/pprof/", gate.Administer, pprof.Index)
	a.guard("/debug/pprof/profile", gate.Administer, pprof.Profile)
	a.guard("/debug/pprof/trace", gate.Administer, pprof.Trace)
	a.guard("/debug/pprof/symbol", gate.Administer, pprof.Symbol)
	a.mux.Handle(api.Prefix+"/", api.New(a.gate, o.Station))
	return web.Register(a.mux)
}

// guard serves a pattern to those who have what it needs.
func (a *Server) guard(pattern string, need gate.Need, serve http.HandlerFunc) {
	a.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		_, err := a.gate.Admit(r, need)
		if err == nil {
			serve(w, r)
			return
		}
		refused, _ := errors.AsType[*gate.Refusal](err)
		if refused.Status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", `Basic realm="Thermocline", charset="UTF-8"`)
		}
		http.Error(w, refused.Why, refused.Status)
	})
}

// Page serves what value returns, as JSON, to those who may describe the cluster.
func (a *Server) Page(path string, value func() any) {
	a.guard("GET "+path, gate.Watch, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		enc := json.NewEncoder(w)
		enc.SetIndent("", "  ")
		_ = enc.Encode(value()) // the client went away
	})
}

// URL is the console's.
func (a *Server) URL() string { return a.port.URL() }

// Addr is where it listens.
func (a *Server) Addr() string { return a.port.listener.Addr().String() }

// Close stops serving.
func (a *Server) Close(ctx context.Context) error {
	return errors.Join(a.port.Close(ctx), a.meters.Shutdown(ctx))
}
