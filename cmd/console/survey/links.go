package survey

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/metadata"
)

// StuckAfter is how long entries may wait for a commit. A leader whose entries do not arrive gives way sooner.
const StuckAfter = 10 * time.Second

// judgeLinks names the MTU, since the transport has seen small messages pass.
func (c *Cluster) judgeLinks() {
	for _, b := range c.Brokers {
		if len(b.stalledLinks) == 0 {
			continue
		}

		do := "Check the MTU of the machines, and of the switches and tunnels between them. Heavy packet loss, or a very slow link, can look the same."
		if slices.ContainsFunc(b.stalledLinks, func(to metadata.BrokerID) bool { return b.unreachable[to] != "" }) {
			do = "New connections fail too." + c.linkCauses(b.ID) + " Check the firewalls between them, and the MTU if a TLS handshake times out or ends with EOF."
		}
		c.find(Warning, "brokers", fmt.Sprintf("small messages from broker %d reach %s, but large ones do not", b.ID, named("broker", b.stalledLinks)),
			do+" Replication goes on by itself once that is mended.")
	}
}

func (c *Cluster) judgeCommits() {
	for _, b := range c.Brokers {
		stuck := c.shardsWith(func(s *Shard, _ Replica) bool { return s.Leader == b.ID && slices.Contains(b.stuck, s.ID) })
		if len(stuck) == 0 {
			continue
		}
		c.find(Critical, "brokers", fmt.Sprintf("nothing has been committed for %s in %s, led by broker %d: writes there wait", Span(StuckAfter.Seconds()), named("shard", stuck), b.ID),
			fmt.Sprintf("Its entries reach the disks of no majority. Check the links from broker %d to the others, and their disks: run `thermocline doctor` on their machines. "+
				"If consumers fill a link, give them a quota (consumer_byte_rate).%s", b.ID, c.linkCauses(b.ID)))
	}
}

// linkCauses says which connections from and to some brokers fail, and why. It only explains other
// findings: a connection that nobody needs is not tried again, so its failure may be old.
func (c *Cluster) linkCauses(of ...metadata.BrokerID) string {
	var causes strings.Builder
	for _, from := range c.Brokers {
		for _, to := range c.Brokers {
			why, failed := from.unreachable[to.ID]
			if failed && (slices.Contains(of, from.ID) || slices.Contains(of, to.ID)) {
				fmt.Fprintf(&causes, " Broker %d cannot connect to broker %d: %s.", from.ID, to.ID, why)
			}
		}
	}
	return causes.String()
}
