package broker

import (
	"context"
	"time"

	"thermocline/cmd/observe"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/metadata/membership"
)

// EmbeddedEtcd is a broker's part in the embedded etcd: an *embedded.Node.
type EmbeddedEtcd interface {
	observe.EmbeddedEtcd
	// Addr is where the broker's member is, or would be.
	Addr() string
	// Follow is given the brokers and which of them are drained, and whether this one's disk hangs.
	Follow(cluster func() (*metadata.Cluster, []metadata.BrokerID), diskHangs func() bool)
	// Committed is the id of the etcd, that of the broker's member, and its committed index.
	Committed() (cluster, member string, index uint64)
}

// embeddedEtcd is what a broker has of the embedded etcd; both fields are nil where etcd is the operator's.
type embeddedEtcd struct {
	node         EmbeddedEtcd
	databaseSize func() (used, bound int64)
}

// addr is what the broker registers as metadata.Broker.EtcdAddr.
func (e embeddedEtcd) addr() string {
	if e.node == nil {
		return ""
	}
	return e.node.Addr()
}

// follow lets the members change with the brokers, while the view is current and ctx lasts.
func (e embeddedEtcd) follow(ctx context.Context, view *metadata.View, wishes func() controller.Wishes, diskHangs func() bool) {
	if e.node == nil {
		return
	}
	e.node.Follow(func() (*metadata.Cluster, []metadata.BrokerID) {
		if ctx.Err() != nil || !view.Health().Healthy {
			return nil, nil
		}
		return view.Cluster(), wishes().Drained
	}, diskHangs)
}

// members is controller.Config.EtcdMembers.
func (e embeddedEtcd) members() []membership.Member {
	if e.node == nil {
		return nil
	}
	return e.node.State().Members
}

// checkRoomEvery spares the embedded etcd these writes, since it makes room by itself.
func checkRoomEvery(endpoints []string) time.Duration {
	if len(endpoints) == 0 {
		return 0
	}
	return 10 * time.Second
}
