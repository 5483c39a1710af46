package firstrun

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"

	"thermocline/cmd/certs"
)

// onOneMachine tells a trial: several brokers, each on a loopback address of its own. They run from
// the files where those are written, and keep their data beside them.
func onOneMachine(hosts []string) bool {
	return len(hosts) > 1 && !slices.ContainsFunc(hosts, func(h string) bool { return !net.ParseIP(h).IsLoopback() })
}

// trialSettings puts the i-th broker's own address and data directory into its settings.
func (p *plan) trialSettings(i int, protocol string, all []setting) []setting {
	at := func(port string) string { return net.JoinHostPort(p.hosts[i], port) }
	own := []setting{
		{"listeners", protocol + "://" + at("9092")}, {"peer.listener", at("9095")}, {"http.listener", at("9644")},
		{"etcd.listen.client", "http://" + at("2379")}, {"etcd.listen.peer", "http://" + at("2380")},
		{"data.dir", filepath.Join(p.dataDir, p.hosts[i])},
	}
	return append(slices.DeleteFunc(all, func(s setting) bool {
		return slices.ContainsFunc(own, func(o setting) bool { return o.name == s.name })
	}), own...)
}

func (p *plan) tellTrial(out io.Writer) error {
	text, login := "\nStart each broker in a terminal of its own:\n\n", ""
	for _, host := range p.hosts {
		text += fmt.Sprintf("  thermocline broker --config %s\n", filepath.Join(p.brokerDir(host), "broker.yaml"))
	}
	if p.secondSite {
		_, err := fmt.Fprint(out, text, "\n", secondSiteWaits)
		return err
	}
	if !p.plaintext {
		login = " --command-config " + filepath.Join(p.dir, certs.AdminFile)
	}
	_, err := fmt.Fprintf(out, "%s\nWhen all have started:\n\n  thermocline topic create greetings -b %s%s\n", text, net.JoinHostPort(p.hosts[0], "9092"), login)
	return err
}
