// Package tracing sends a broker's spans (package trace) to an OpenTelemetry collector,
// by OTLP over gRPC. Certificates and headers are taken from OpenTelemetry's environment:
// OTEL_EXPORTER_OTLP_CERTIFICATE, OTEL_EXPORTER_OTLP_HEADERS and their like.
//
// A collector that is slow or away costs spans, never a client's time.
package tracing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	otel "go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"thermocline/metadata/settings"
	"thermocline/wal/trace"
)

const (
	// maxQueued bounds the spans that wait for the collector; more are dropped.
	maxQueued = 8192
	sendEvery = time.Second
	// flushWithin bounds how long a collector can hold up a broker's stop.
	flushWithin = 2 * time.Second
)

// CheckEndpoint refuses a value of tracing.endpoint that names no collector. An empty one turns tracing off.
func CheckEndpoint(endpoint string) error {
	if endpoint == "" {
		return nil
	}

	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Port() == "" || u.User != nil {
		return errors.New("tracing.endpoint: write http://host:4317, or https:// for TLS; credentials go into OTEL_EXPORTER_OTLP_HEADERS")
	}
	return nil
}

// Start returns the tracer that the settings ask for, nil if none, and what stops it once
// the broker has stopped. It does not wait for the collector.
func Start(v *settings.Values, version string, log *slog.Logger) (tracer *trace.Tracer, stop func(), err error) {
	endpoint := v.String("tracing.endpoint")
	if endpoint == "" {
		return nil, func() {}, nil
	}
	if err := CheckEndpoint(endpoint); err != nil {
		return nil, nil, err
	}

	// This ends a connection to a collector that has vanished. Servers refuse more frequent pings.
	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 5 * time.Minute, Timeout: 20 * time.Second})
	exporter, err := otlptracegrpc.New(context.Background(), otlptracegrpc.WithEndpointURL(endpoint), otlptracegrpc.WithDialOption(pings))
	if err != nil {
		return nil, nil, fmt.Errorf("tracing.endpoint: %w", err)
	}
	provider := sdk.NewTracerProvider(
		sdk.WithBatcher(&logged{SpanExporter: exporter, log: log.With("collector", endpoint)}, sdk.WithMaxQueueSize(maxQueued), sdk.WithBatchTimeout(sendEvery)),
		sdk.WithSampler(sdk.AlwaysSample()), // the lot was drawn before
		sdk.WithResource(resource.NewSchemaless(
			attribute.String("service.name", "thermocline"), attribute.String("service.version", version),
			attribute.String("service.instance.id", strconv.FormatInt(v.Int("node.id"), 10)))),
	)
	to := provider.Tracer("thermocline")
	tracer = &trace.Tracer{Ratio: v.Float("tracing.sample.ratio"), Export: func(r trace.Record) { export(to, r) }}
	return tracer, func() {
		ctx, cancel := context.WithTimeout(context.Background(), flushWithin)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Warn("exporting the last traces failed", "error", err)
		}
	}, nil
}

func export(to otel.Tracer, r trace.Record) {
	kind := otel.SpanKindInternal
	if r.Request {
		kind = otel.SpanKindServer
	}
	ctx, span := to.Start(context.Background(), r.Name, otel.WithTimestamp(r.Begin), attributes(r.Attrs), otel.WithSpanKind(kind))
	for _, p := range r.Parts {
		_, part := to.Start(ctx, p.Name, otel.WithTimestamp(p.Begin), attributes(p.Attrs))
		part.End(otel.WithTimestamp(p.End))
	}
	if r.Err != nil {
		span.SetStatus(codes.Error, valid(r.Err.Error()))
	}
	span.End(otel.WithTimestamp(r.End))
}

func attributes(attrs []slog.Attr) otel.SpanStartOption {
	list := make([]attribute.KeyValue, len(attrs))
	for i, a := range attrs {
		if a.Value.Kind() == slog.KindInt64 {
			list[i] = attribute.Int64(a.Key, a.Value.Int64())
		} else {
			list[i] = attribute.String(a.Key, valid(a.Value.String()))
		}
	}
	return otel.WithAttributes(list...)
}

// valid bounds a text that a client may have chosen, and makes UTF-8 of it: with one that
// is none, protobuf refuses the whole batch of spans.
func valid(text string) string { return string([]rune(text[:min(len(text), 512)])) }

// logged tells the broker's log when the collector goes and comes, in place of the SDK's
// line on stderr for each batch. The SDK calls it from one goroutine at a time.
type logged struct {
	sdk.SpanExporter
	log     *slog.Logger
	failing bool
}

func (l *logged) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	err := l.SpanExporter.ExportSpans(ctx, spans)
	switch {
	case err != nil && !l.failing:
		l.log.Warn("exporting traces failed: they are dropped until the collector accepts them", "error", err)
	case err == nil && l.failing:
		l.log.Info("exporting traces has recovered")
	}
	l.failing = err != nil
	return nil
}
