package firstrun

import (
	"fmt"
	"slices"
)

// checkRacks accepts no racks, or one for each host.
func (p *plan) checkRacks() error {
	if len(p.racks) > 0 && len(p.racks) != len(p.hosts) {
		return fmt.Errorf("--racks: expected one for each of the %d hosts, found %d: name them in the order of --hosts", len(p.hosts), len(p.racks))
	}
	if i := slices.Index(p.racks, ""); i >= 0 {
		return fmt.Errorf("--racks: the rack of %s is empty: name it", p.hosts[i])
	}
	return nil
}

// etcdMembers returns the indexes of the n hosts that found the embedded etcd: the first of each
// rack, and then the first of the rest.
func (p *plan) etcdMembers(n int) []int {
	var first, rest []int
	for i := range p.hosts {
		if len(p.racks) > 0 && slices.Contains(p.racks[:i], p.racks[i]) {
			rest = append(rest, i)
		} else {
			first = append(first, i)
		}
	}

	members := slices.Concat(first, rest)[:n]
	slices.Sort(members)
	return members
}
