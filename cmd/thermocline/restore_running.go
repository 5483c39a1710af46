package main

import (
	"cmp"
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

// knocking is how the brokers of a lost cluster are asked.
type knocking struct {
	// within bounds asking one address. The look-up of its name does not count, or a slow name server would pass for a dead broker.
	within time.Duration
	lookUp func(ctx context.Context, host string) ([]string, error)
	say    func(format string, args ...any)
	login  []kgo.Opt
	// secure is the TLS of that login, or nil.
	secure *tls.Config
}

func (r *restoring) newKnocking(say func(format string, args ...any)) (k knocking, err error) {
	k = knocking{within: knockWithin, lookUp: net.DefaultResolver.LookupHost, say: say}
	if k.login, err = r.cluster.Security.KafkaOptions(); err != nil {
		return k, err
	}

	k.secure, err = r.cluster.Security.TLS()
	return k, err
}

// loginAt expects a host's certificate, at whichever of its addresses.
func (k knocking) loginAt(host string) []kgo.Opt {
	if k.secure == nil {
		return k.login
	}

	secure := k.secure.Clone()
	secure.ServerName = cmp.Or(secure.ServerName, host)
	return append(slices.Clip(k.login), kgo.DialTLSConfig(secure))
}

// knock fails if a broker of the lost cluster still responds at one of its listeners. A copy of the
// bucket is silent while the cluster runs, so nothing else would tell.
func (r *restoring) knock(ctx context.Context, plan *restore.Plan, k knocking) error {
	var wg sync.WaitGroup
	found := make([][][]*listener, len(plan.Brokers))
	for i, b := range plan.Brokers {
		addrs := listenersOf(b)
		found[i] = make([][]*listener, len(addrs))
		for j, addr := range addrs {
			wg.Go(func() { found[i][j] = k.identifyAll(ctx, addr) })
		}
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}

	running := make([]error, len(plan.Brokers))
	for i, b := range plan.Brokers {
		running[i] = r.judgeListeners(plan.Cluster, b, slices.Concat(found[i]...), k)
	}
	return errors.Join(running...)
}

// judgeListeners is knock's verdict on one broker.
func (r *restoring) judgeListeners(cluster string, b *metadata.Broker, found []*listener, k knocking) error {
	var unidentified error
	for _, l := range found {
		switch id := l.cluster.Load(); {
		case l.unresolved != nil:
			k.say("Broker %d was not asked at %s whether it still runs, since DNS gives no address: %v", b.ID, l.addr, l.unresolved)
		case id != nil && *id == cluster:
			return fmt.Errorf("broker %d of cluster %s responds at %s: stop all brokers first: %w", b.ID, cluster, l.addr, restore.ErrLives)
		case id == nil && l.responds.Load() && !r.ignoreUnidentified:
			unidentified = fmt.Errorf("a broker responds at %s, the address of broker %d of cluster %s, and does not name its cluster without a valid login: "+
				"stop all brokers first. If it is another cluster's, log in with --command-config, or add --ignore-unidentified", l.addr, b.ID, cluster)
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
	addr string
	// unresolved is why its name has no address.
	unresolved error
	// responds tells that it speaks Kafka's protocol, or asks for a client certificate. An accepted
	// connection is not enough: load balancers accept them, and so do brokers that wait for the restore.
	responds atomic.Bool
	// cluster is nil unless it has named its cluster.
	cluster atomic.Pointer[string]
}

// identifyAll asks at each address that a name has.
func (k knocking) identifyAll(ctx context.Context, addr string) []*listener {
	looking, cancel := context.WithTimeout(ctx, lookupWithin)
	defer cancel()

	host, port, _ := net.SplitHostPort(addr) // listenersOf has joined them.
	ips, err := k.lookUp(looking, host)
	if err != nil {
		return []*listener{{addr: addr, unresolved: err}}
	}

	var wg sync.WaitGroup
	found := make([]*listener, len(ips))
	for i, ip := range ips {
		found[i] = &listener{addr: addr}
		wg.Go(func() { found[i].identify(ctx, host, net.JoinHostPort(ip, port), k) })
	}
	wg.Wait()
	return found
}

// identify tries plaintext, TLS and the user's login in turn: the bucket does not say which one a listener takes.
func (l *listener) identify(ctx context.Context, host, resolved string, k knocking) {
	anonymous := &tls.Config{
		ServerName:         host,
		InsecureSkipVerify: true, // no credentials are sent, and the response can only stop the restore
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			l.responds.Store(true)
			return &tls.Certificate{}, nil
		},
	}

	asking, cancel := context.WithTimeout(ctx, k.within)
	defer cancel()

	l.ask(asking, resolved)
	if !l.responds.Load() {
		l.ask(asking, resolved, kgo.DialTLSConfig(anonymous))
	}

	// Credentials go only to a broker that wants them.
	if l.responds.Load() && l.cluster.Load() == nil && len(k.login) > 0 {
		loggingIn, cancel := context.WithTimeout(ctx, k.within)
		defer cancel()
		l.ask(loggingIn, resolved, k.loginAt(host)...)
	}
}

// ask requests the cluster's id in one way. A failure only means that this way tells nothing.
func (l *listener) ask(ctx context.Context, addr string, way ...kgo.Opt) {
	opts := []kgo.Opt{kgo.SeedBrokers(addr), kgo.RequestRetries(0), kgo.WithHooks(l)}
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
