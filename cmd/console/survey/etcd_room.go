package survey

import (
	"context"
	"errors"
	"slices"
	"time"

	"thermocline/metadata"
)

// EtcdFull is a broker's remark on a full etcd, and the one finding that stands for all of those.
const EtcdFull = "the metadata store (etcd) is full: no topic can be created or changed, and no broker can register"

// tryLease finds a full etcd, which still responds to reads. It does not wait for one that is known to be down.
func tryLease(s *Station) error {
	if s.o.Start.Metadata == nil {
		return nil
	}
	if h := s.o.View.Health(); h.Stale(time.Now()) > 0 && !h.Full {
		return metadata.ErrUnavailable
	}

	ctx, cancel := context.WithTimeout(s.ctx, quick)
	defer cancel()
	return metadata.TryLease(ctx, s.o.Start.Metadata)
}

func judgeEtcdRoom(c *Cluster) {
	remarked := slices.ContainsFunc(c.Brokers, func(b Broker) bool { return slices.Contains(b.Remarks, EtcdFull) })
	if !remarked && !errors.Is(c.leaseErr, metadata.ErrFull) {
		return
	}

	do := "Compact and defragment etcd, then disarm its alarm: `etcdctl compact --physical REVISION`, `defrag --cluster` and `alarm disarm`. " +
		"`etcdctl endpoint status -w json` shows the revision. If it fills again, raise its --quota-backend-bytes."
	if len(c.etcdMembers) > 0 {
		do = "The embedded etcd makes room by itself. If this persists, the brokers' logs say why it cannot."
	}
	c.find(Warning, "brokers", EtcdFull, do+" Stop no broker before that.")
}
