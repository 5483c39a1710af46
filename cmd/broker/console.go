package broker

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/admin"
	"thermocline/cmd/admin/gate"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
	"thermocline/wal/transport"
)

// Admin is the process's HTTP port with the figures of its brokers.
type Admin struct {
	*admin.Server
	exported *exported
}

// StartAdmin listens on addr, with TLS if secure is set. ready decides /readyz; status is
// served as JSON on /status.
func StartAdmin(addr string, secure *tls.Config, ready func() error, status func() any) (*Admin, error) {
	e := &exported{started: time.Now()}
	s, err := admin.Start(addr, admin.Options{
		TLS: secure, Metrics: e, Ready: ready, Remarks: e.remarks, Status: status,
		Rules: func() *gate.Rules {
			if b := e.speaker(); b != nil {
				return httpRules(b)
			}
			return nil
		},
		Station: func() (*survey.Station, error) {
			if b := e.speaker(); b != nil && b.ctx.Err() == nil {
				return b.station, nil
			}
			return nil, cmp.Or(ready(), errors.New("this broker is stopping"))
		},
	})
	if err != nil {
		return nil, err
	}
	return &Admin{s, e}, nil
}

// speaker is the broker that answers for the process: one in service, else one that was;
// nil before any has started.
func (e *exported) speaker() (b *Broker) {
	for _, b = range e.running() {
		if b.ctx.Err() == nil {
			break
		}
	}
	return b
}

func httpRules(b *Broker) *gate.Rules {
	r := &gate.Rules{
		Locked: b.certs.ForHTTP() != nil || b.logins.AnyUser() || b.logins.TakesTokens(),
		Logins: b.logins, Certified: certified(b), Authorizer: b.server.Guard().Authorizer, Audit: b.server.Guard().Audit,
	}
	bound, _, _ := net.SplitHostPort(b.cfg.HTTPListener) // checked when it was loaded
	r.Names = slices.Concat([]string{bound, hostname()}, b.settings.Values().List("http.names"))
	for _, p := range b.ports {
		r.Locked = r.Locked || p.Protocol.SASL() || p.Protocol.TLS() && b.cfg.Security(p.Name).String("ssl.client.auth") != "none"
		r.Names = append(r.Names, p.Advertised.Host)
	}
	return r
}

// certified names the owners of client certificates. Where Kafka clients must log in, and a
// certificate is no login, it is none at the HTTP port either, unless each right takes an ACL:
// the authority may sign for a whole company.
func certified(b *Broker) func(*tls.ConnectionState) (string, bool) {
	v := b.settings.Values()
	bySASL := func(p port) bool { return p.Protocol.SASL() }
	byCertificate := func(p port) bool {
		return p.Protocol.TLS() && !bySASL(p) && b.cfg.Security(p.Name).String("ssl.client.auth") != "none"
	}
	counts := v.Authorizes() && !v.Bool("allow.everyone.if.no.acl.found") || !slices.ContainsFunc(b.ports, bySASL) || slices.ContainsFunc(b.ports, byCertificate)
	return func(s *tls.ConnectionState) (string, bool) {
		if !counts && !b.certs.IsBroker(s) {
			return "", false
		}
		return b.certs.Principal(s)
	}
}

// newStation makes a broker's part in what consoles show. Other brokers are asked over lines.
func newStation(b *Broker, lines transport.Options) *survey.Station {
	o := survey.Options{
		Self: b.id, View: b.view, Replicas: b.replicas, Cold: b.reader, Store: b.uploads, Upkeep: b.upkeep, Lines: lines, Logger: b.log,
		Report: func() survey.Report { return report(b) }, Counters: func() survey.Counters { return counters(b) },
		Listener: func() survey.Listener {
			first := b.ports[0]
			return survey.Listener{Address: first.Advertised.String(), TLS: first.Protocol.TLS(), SASL: first.Protocol.SASL()}
		},
		Retired:    func(id metadata.BrokerID) bool { return retired(b, id) },
		ServeKafka: func(conn net.Conn, principal string) { b.server.ServeAs(conn, wire.Principal{Name: principal}) },
	}
	if b.dir != nil {
		o.Dir = b.cfg.DataDir
	}
	return survey.New(b.ctx, o)
}

func counters(b *Broker) survey.Counters {
	stats := b.server.Stats()
	c := survey.Counters{BytesIn: stats.RecordBytesIn, BytesOut: stats.HotBytesOut + stats.ColdBytesOut}
	if at := slices.IndexFunc(stats.Keys, func(k wire.KeyStats) bool { return k.Key == kmsg.Produce.Int16() }); at >= 0 {
		c.Acks = stats.Keys[at].Latency
	}
	for _, store := range []object.Store{b.uploads, b.cold} {
		if counted, ok := object.As[*object.Counted](store); ok {
			for op, n := range counted.Stats() {
				sum := &c.Store[op]
				sum.Calls, sum.Failures, sum.Bytes, sum.Nanos = sum.Calls+n.Calls, sum.Failures+n.Failures, sum.Bytes+n.Bytes, sum.Nanos+n.Nanos
			}
		}
	}
	return c
}

func report(b *Broker) survey.Report {
	st := b.Status()
	unsigned := func(lines []string) []string {
		for i := range lines {
			lines[i] = strings.TrimPrefix(lines[i], fmt.Sprintf("broker %d: ", b.id))
		}
		return lines
	}
	r := survey.Report{
		Drained: b.office.Drained(b.id), Remarks: unsigned(st.Remarks), Store: storeurl.Redact(b.cfg.StoreURL),
		Log: survey.Log{Used: st.Log.Used, Max: st.Log.Max, TimeToFull: float64(st.Log.TimeToFull)},
	}
	if st.Ready != "yes" {
		r.Reasons = unsigned(strings.Split(st.Ready, "\n"))
	}
	for i := range st.Shards {
		if st.Shards[i].Serving {
			r.Led = append(r.Led, ledShard(b, &st.Shards[i]))
		}
	}
	return r
}

func ledShard(b *Broker, st *ShardStatus) survey.Shard {
	s := survey.Shard{ID: metadata.ShardID(st.Shard), Leader: b.id, Term: st.Term}
	recorded := slices.ContainsFunc(st.Voters, func(v ReplicaStatus) bool { return v.InSync })
	for _, v := range st.Voters {
		r := survey.Replica{Broker: metadata.BrokerID(v.Broker), Follows: true}
		if r.Broker != b.id {
			r.Follows, r.Behind = v.State == "StateReplicate" && (v.InSync || !recorded), behind(st.Commit, v.Match)
		}
		s.Replicas = append(s.Replicas, r)
	}
	if r := st.Restorable; r != nil {
		s.PendingBytes, s.PendingAge, s.StateAge = r.PendingBytes, r.PendingAge, r.StateAge
	}
	if sealer, ok := b.sealing.Sealer(s.ID); ok {
		s.Blocked = sealer.Stats().Blocked.Seconds()
	}
	if r, ok := b.replicas.Get(s.ID); ok {
		s.Stalled = r.InSync().Stalled
	}
	if st.Replacing != nil {
		s.Move = &survey.Move{Step: st.Replacing.Step, Error: st.Replacing.Error}
	}
	return s
}
