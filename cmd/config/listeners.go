package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"thermocline/metadata/settings"
)

// Protocol is how a listener's connections are protected, by Kafka's names.
type Protocol string

// Protocols are all that there are.
var Protocols = []Protocol{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// TLS tells whether connections are encrypted.
func (p Protocol) TLS() bool { return strings.HasSuffix(string(p), "SSL") }

// SASL tells whether clients log in.
func (p Protocol) SASL() bool { return strings.HasPrefix(string(p), "SASL") }

// Address is a host and a port.
type Address struct {
	Host string
	Port int32
}

// String is host:port.
func (a Address) String() string { return net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))) }

// Listener is one port for Kafka clients.
type Listener struct {
	Name     string // in upper case
	Protocol Protocol
	// Bind is where it listens, and Advertised what clients are told. Port 0 is the one that
	// the system gives.
	Bind, Advertised Address
}

// KafkaListeners reads listeners, advertised.listeners and listener.security.protocol.map.
// Clients are told hostname of a listener that is on all addresses.
func (c *Config) KafkaListeners(hostname string) ([]Listener, error) {
	all, err := parseListeners(c.Listeners)
	if err == nil && len(all) == 0 {
		err = errors.New("write at least one, such as PLAINTEXT://0.0.0.0:9092")
	}
	if err != nil {
		return nil, fmt.Errorf("listeners: %w", err)
	}
	mapped := map[string]string{}
	for _, pair := range settings.Members(strings.ToUpper(c.Get("listener.security.protocol.map"))) {
		name, protocol, _ := strings.Cut(pair, ":")
		mapped[strings.TrimSpace(name)] = strings.TrimSpace(protocol)
	}
	for i := range all {
		l := &all[i]
		l.Advertised = Address{orHostname(l.Bind.Host, hostname), l.Bind.Port}
		if l.Protocol = Protocol(cmp.Or(mapped[l.Name], l.Name)); !slices.Contains(Protocols, l.Protocol) {
			return nil, fmt.Errorf("listener.security.protocol.map gives listener %s none of %v: write one, as in %[1]s:SASL_SSL", l.Name, Protocols)
		}
	}
	if err := advertise(all, c.AdvertisedListeners, hostname); err != nil {
		return nil, fmt.Errorf("advertised.listeners: %w", err)
	}
	return all, nil
}

func advertise(all []Listener, list, hostname string) error {
	told, err := parseListeners(list)
	for _, t := range told {
		i := named(all, t.Name)
		if i < 0 {
			return fmt.Errorf("%s is not one of the listeners: write the same names in both", t.Name)
		}
		if nobody(t.Bind.Host) {
			return fmt.Errorf("nobody can connect to %s; write the host name or address that clients reach this broker by", t.Bind.Host)
		}
		all[i].Advertised = Address{cmp.Or(t.Bind.Host, hostname), t.Bind.Port}
	}
	return err
}

func named(all []Listener, name string) int {
	return slices.IndexFunc(all, func(l Listener) bool { return l.Name == name })
}

var listenerName = regexp.MustCompile(`^[A-Z0-9_-]+$`)

// parseListeners reads a list of NAME://host:port into Name and Bind.
func parseListeners(list string) (all []Listener, _ error) {
	for _, s := range settings.Members(list) {
		name, addr, _ := strings.Cut(s, "://")
		name = strings.ToUpper(name)
		host, portText, err := net.SplitHostPort(addr)
		if err != nil || !listenerName.MatchString(name) {
			return nil, fmt.Errorf("write a name and an address, as in PLAINTEXT://host:port, not %q", s)
		}
		port, err := strconv.ParseUint(portText, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("the port of %q is not a number from 0 to 65535", s)
		}
		if named(all, name) >= 0 {
			return nil, fmt.Errorf("%s is there twice: give each listener a name of its own", name)
		}
		all = append(all, Listener{Name: name, Bind: Address{host, int32(port)}})
	}
	return all, nil
}

// Security has the settings of TLS and SASL as they count for a listener, or with an empty
// name for the broker itself. Unlike Values, it has the secrets among them.
func (c *Config) Security(listener string) *settings.Values {
	return settings.NewValues(nil, nil, c.Others).Of(listener)
}

// HasCertificate tells whether a listener, or with an empty name the broker, is given one.
func (c *Config) HasCertificate(listener string) bool {
	v := c.Security(listener)
	return v.String("ssl.keystore.location") != "" || v.String("ssl.keystore.key") != "" || v.String("ssl.keystore.certificate.chain") != ""
}

// ofListeners names what is set for single listeners, in order.
func (c *Config) ofListeners() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Others)), func(key string) bool {
		_, _, ok := settings.SplitListener(key)
		return !ok
	})
}

// validateListeners finds what would leave a port less protected than its operator thinks,
// or closed to everybody.
func (c *Config) validateListeners(p *problems) {
	all, err := c.KafkaListeners("")
	if err != nil {
		p.add("%v", err)
		return
	}
	for _, l := range all {
		v := c.Security(l.Name)
		mechanisms := v.List("sasl.enabled.mechanisms")
		switch {
		case l.Protocol.TLS() && !c.HasCertificate(l.Name):
			p.add("listener %s speaks TLS, and ssl.keystore.location is empty: name a PEM file with key and certificate; thermocline certs init makes them", l.Name)
		case l.Protocol.SASL() && len(mechanisms) == 0:
			p.add("listener %s speaks SASL, and sasl.enabled.mechanisms is empty: write SCRAM-SHA-512", l.Name)
		case l.Protocol.SASL() && slices.Contains(mechanisms, "OAUTHBEARER") && v.String("sasl.oauthbearer.jwks.endpoint.url") == "":
			p.add("listener %s takes OAUTHBEARER, and sasl.oauthbearer.jwks.endpoint.url is empty: say where the issuer's keys are, https://… or file:///…", l.Name)
		}
	}
	for _, key := range c.ofListeners() {
		if name, _, _ := settings.SplitListener(key); named(all, name) < 0 {
			p.add("%s: %s is not one of the listeners", key, name)
		}
	}
	if len(c.EtcdEndpoints) == 0 && strings.Contains(c.EtcdInitialCluster, "https://") && !c.HasCertificate("") {
		p.add("etcd.initial.cluster says https, and ssl.keystore.location is empty: name the broker's key and certificate")
	}
}

// listenerEnv reads what the environment sets for single listeners, whose names are known
// only after all else.
func (r *reading) listenerEnv(getenv func(string) (string, bool), overrides map[string]string) {
	all, _ := parseListeners(r.c.Listeners) // Validate tells what is wrong
	for _, l := range all {
		for _, s := range Settings() {
			key := settings.ForListener(l.Name, s.Key)
			if v, ok := getenv(EnvName(key)); ok && overrides[key] == "" {
				r.set("environment "+EnvName(key), key, v)
			}
		}
	}
}
