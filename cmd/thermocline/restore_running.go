package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/restore"
	"thermocline/metadata"
)

// knock fails if a broker of the lost cluster still responds at one of its listeners. A copy of the
// bucket is silent while the cluster runs, so nothing else would tell. It waits until ctx ends at most.
func (r *restoring) knock(ctx context.Context, plan *restore.Plan) error {
	login, err := r.cluster.Security.KafkaOptions()
	if err != nil {
		return err
	}

	var wg sync.WaitGroup
	running := make([]error, len(plan.Brokers))
	for i, b := range plan.Brokers {
		wg.Go(func() { running[i] = r.knockAt(ctx, plan.Cluster, b, login) })
	}
	wg.Wait()

	return errors.Join(running...)
}

// knockTime adds to knockWithin what the brokers' names take, so that a slow name server does not pass for a dead broker.
func knockTime(ctx context.Context, plan *restore.Plan) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, lookupWithin)
	defer cancel()

	began := time.Now()
	var wg sync.WaitGroup
	for _, b := range plan.Brokers {
		wg.Go(func() { _, _ = net.DefaultResolver.LookupHost(ctx, b.KafkaHost) }) // A lost site's names may be gone.
	}
	wg.Wait()

	const dials = 3 // in plaintext, with TLS, and with the login
	return knockWithin + dials*time.Since(began)
}

// knockAt is knock for one broker.
func (r *restoring) knockAt(ctx context.Context, cluster string, b *metadata.Broker, login []kgo.Opt) error {
	var wg sync.WaitGroup
	addrs := listenersOf(b)
	found := make([]listener, len(addrs))
	for i, addr := range addrs {
		wg.Go(func() { found[i].identify(ctx, addr, login) })
	}
	wg.Wait()

	var unidentified error
	for i, addr := range addrs {
		switch id := found[i].cluster.Load(); {
		case id != nil && *id == cluster:
			return fmt.Errorf("broker %d of cluster %s responds at %s: stop all brokers first: %w", b.ID, cluster, addr, restore.ErrLives)
		case id == nil && found[i].responds.Load() && !r.ignoreUnidentified:
			unidentified = fmt.Errorf("a broker responds at %s, the address of broker %d of cluster %s, and does not name its cluster without a valid login: "+
				"stop all brokers first. If it is another cluster's, log in with --command-config, or add --ignore-unidentified", addr, b.ID, cluster)
		}
	}
	return unidentified
}

// listenersOf returns the addresses that a broker has advertised to clients.
func listenersOf(b *metadata.Broker) (addrs []string) {
	first := metadata.Endpoint{Host: b.KafkaHost, Port: b.KafkaPort}
	for _, e := range append([]metadata.Endpoint{first}, b.Listeners...) {
		addr := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		if !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// listener is what was found at an address.
type listener struct {
	// responds tells that it speaks Kafka's protocol, or asks for a client certificate. An accepted
	// connection is not enough: load balancers accept them, and so do brokers that wait for the restore.
	responds atomic.Bool
	// cluster is nil unless it has named its cluster.
	cluster atomic.Pointer[string]
}

// identify tries plaintext, TLS and the user's login in turn: the bucket does not say which one a listener takes.
func (l *listener) identify(ctx context.Context, addr string, login []kgo.Opt) {
	anonymous := &tls.Config{
		InsecureSkipVerify: true, // no credentials are sent, and the response can only stop the restore
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			l.responds.Store(true)
			return &tls.Certificate{}, nil
		},
	}

	l.ask(ctx, addr)
	if !l.responds.Load() {
		l.ask(ctx, addr, kgo.DialTLSConfig(anonymous))
	}

	// Credentials go only to a broker that wants them.
	if l.responds.Load() && l.cluster.Load() == nil && len(login) > 0 {
		l.ask(ctx, addr, login...)
	}
}

// ask requests the cluster's id in one way. A failure only means that this way tells nothing.
func (l *listener) ask(ctx context.Context, addr string, way ...kgo.Opt) {
	opts := []kgo.Opt{kgo.SeedBrokers(addr), kgo.DialTimeout(lookupWithin + knockWithin), kgo.RequestRetries(0), kgo.WithHooks(l)}
	client, err := kgo.NewClient(append(opts, way...)...)
	if err != nil {
		return
	}
	defer client.Close()

	// A request to the seed itself is not repeated.
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{}
	response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
	if err == nil {
		l.cluster.Store(response.ClusterID)
	}
}

// OnBrokerWrite implements kgo.HookBrokerWrite. The client sends other requests only after a valid
// response to ApiVersions, which brokers give before the login.
func (l *listener) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key != kmsg.ApiVersions.Int16() {
		l.responds.Store(true)
	}
}
