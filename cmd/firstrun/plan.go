// Package firstrun is `thermocline init`: from a few answers it writes all that the
// brokers of a new cluster need, tries what can be tried from here, and says what is unsafe.
package firstrun

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/tiering/object/remote"
	"thermocline/tiering/object/storeurl"
)

// Where the packages have things.
const (
	settingsDir    = "/etc/thermocline"
	defaultDataDir = "/var/lib/thermocline"
)

const keysFile = "store.keys"

// plan is a cluster to be.
type plan struct {
	dir            string
	hosts          []string
	racks          []string // of the hosts; may be empty
	store, dataDir string
	keys           remote.Keys // of the store; may be empty
	plaintext      bool
	createBucket   bool
	// secondSite adds brokers to the directory of a cluster, which wait on the copy of its store.
	secondSite bool
	// idsAbove is the node.id after which those of the brokers begin.
	idsAbove int
}

func (p *plan) storeIsRemote() bool {
	return strings.HasPrefix(p.store, "s3:") || strings.HasPrefix(p.store, "minio:")
}

// needsKeys tells whether the store takes keys, and its URL names no file that has them.
func (p *plan) needsKeys() bool {
	u, err := url.Parse(p.store)
	return err == nil && p.storeIsRemote() && !u.Query().Has("credentials")
}

func (p *plan) hasKeys() bool { return p.keys.Access != "" && p.needsKeys() }

var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

func checkHosts(hosts []string) error {
	if n := len(hosts); n == 0 || n == 2 {
		return fmt.Errorf("%d machines have no majority when one fails: name three or more, or one for a trial", n)
	}
	for i, h := range hosts {
		switch ip := net.ParseIP(h); {
		case ip == nil && !hostName.MatchString(h) || ip.IsUnspecified():
			return fmt.Errorf("%q is not a host name or address: write it without scheme and port", h)
		case slices.Contains(hosts[:i], h):
			return fmt.Errorf("%s is named twice: each broker needs a machine of its own", h)
		}
	}
	if len(hosts) == 1 || onOneMachine(hosts) {
		return nil
	}
	// localhost alone may keep loopback addresses from being a trial, so it is named before them.
	i := slices.IndexFunc(hosts, func(h string) bool { return strings.EqualFold(h, "localhost") })
	if i < 0 {
		i = slices.IndexFunc(hosts, func(h string) bool { return net.ParseIP(h).IsLoopback() })
	}
	if i >= 0 {
		return fmt.Errorf("no other machine reaches %s: for three brokers on one, write 127.0.0.1,127.0.0.2,127.0.0.3, or use thermocline dev", hosts[i])
	}
	return nil
}

// validate refuses what could not work, and to replace anything.
func (p *plan) validate() error {
	if err := checkHosts(p.hosts); err != nil {
		return fmt.Errorf("--hosts: %w", err)
	}
	if err := p.checkRacks(); err != nil {
		return err
	}
	if err := p.checkDirectory(); err != nil {
		return err
	}
	store, err := storeurl.Parse(p.store)
	switch {
	case !filepath.IsAbs(p.dataDir):
		return errors.New("--data-dir: write a path that begins with /")
	case err != nil:
		return fmt.Errorf("--store: %w", err)
	case store.MinIO != nil && store.MinIO.AccessKey != "":
		return errors.New("--store: leave the keys out of the URL, which is not kept secret: set MINIO_ACCESS_KEY and MINIO_SECRET_KEY")
	case len(p.hosts) > 1 && !p.storeIsRemote() && !onOneMachine(p.hosts):
		return errors.New("--store: a directory serves one machine only: name an S3 store")
	}
	_, err = p.config(settingsDir)
	return err
}

func (p *plan) checkDirectory() error {
	if p.secondSite {
		return p.checkFirstSite()
	}

	entries, _ := os.ReadDir(p.dir) // what keeps it from being read will keep it from being written
	if len(entries) > 0 {
		return fmt.Errorf("%s is not empty, and may have a cluster's keys: name another directory, or give that cluster a second site with --second-site", p.dir)
	}
	return nil
}

func noEnvironment(string) (string, bool) { return "", false }

// config is what the first broker would make of its settings, with its files in dir.
func (p *plan) config(dir string) (config.Config, error) {
	values := map[string]string{}
	for _, s := range p.settings(0, dir) {
		values[s.name] = s.value
	}
	return config.Load("", noEnvironment, values)
}

type setting struct{ name, value string }

// settings are those of the i-th broker, with its files in dir.
func (p *plan) settings(i int, dir string) []setting {
	replicas := min(len(p.hosts), 3)
	var members []string
	for _, n := range p.etcdMembers(replicas) {
		members = append(members, fmt.Sprintf("%d=http://%s", p.idsAbove+n+1, net.JoinHostPort(p.hosts[n], "2380")))
	}
	protocol, secured := "SASL_SSL", []setting{{"certs.dir", dir}, {"super.users", "User:admin"}, {"http.listener", "0.0.0.0:9644"}}
	if p.plaintext {
		protocol, secured = "PLAINTEXT", nil
	}
	if p.hasKeys() {
		secured = append(secured, setting{"store.credentials.file", filepath.Join(dir, keysFile)})
	}
	all := append([]setting{
		{"node.id", strconv.Itoa(p.idsAbove + i + 1)},
		{"listeners", protocol + "://0.0.0.0:9092"},
		{"advertised.listeners", protocol + "://" + net.JoinHostPort(p.hosts[i], "9092")},
		{"peer.advertised", net.JoinHostPort(p.hosts[i], "9095")},
		{"data.dir", p.dataDir},
		{"store.url", p.store},
		{"cluster.brokers", strconv.Itoa(len(p.hosts))},
		{"shard.replicas", strconv.Itoa(replicas)},
		{"etcd.initial.cluster", strings.Join(members, ",")},
	}, secured...)
	if len(p.racks) > 0 {
		all = append(all, setting{"broker.rack", p.racks[i]})
	}
	if onOneMachine(p.hosts) {
		return p.trialSettings(i, protocol, all)
	}
	return all
}

// file is the i-th broker's broker.yaml.
func (p *plan) file(i int) ([]byte, error) {
	file := yaml.Node{Kind: yaml.MappingNode, HeadComment: "The broker on " + p.hosts[i] + ". `thermocline config show` explains every setting."}
	dir := settingsDir
	if onOneMachine(p.hosts) {
		dir = p.brokerDir(p.hosts[i])
	}
	for _, s := range p.settings(i, dir) {
		file.Content = append(file.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: s.name}, &yaml.Node{Kind: yaml.ScalarNode, Value: s.value})
	}
	return yaml.Marshal(&file)
}

// brokerDir has what goes into settingsDir of a host.
func (p *plan) brokerDir(host string) string { return (&certs.Directory{Path: p.dir}).BrokerDir(host) }

func (p *plan) write() error {
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	if err := p.writeCertificates(); err != nil {
		return err
	}
	for i, host := range p.hosts {
		dir := p.brokerDir(host)
		text, err := p.file(i)
		if err := errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "broker.yaml"), text, 0o644), p.writeKeys(dir)); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) writeCertificates() error {
	switch {
	case p.plaintext:
		return nil
	case p.secondSite:
		return p.certifySecondSite()
	}

	_, err := certs.Init(p.dir, certs.DefaultValidity, p.hosts...)
	return err
}

func (p *plan) writeKeys(dir string) error {
	if !p.hasKeys() {
		return nil
	}
	return os.WriteFile(filepath.Join(dir, keysFile), fmt.Appendf(nil, "AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", p.keys.Access, p.keys.Secret), 0o600)
}
