// Package groups describes share groups (KIP-932) and Streams groups (KIP-1071) over Kafka's
// protocol, in one form, for the commands and the console.
package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The types, as ListGroups spells them.
const (
	Share   = "share"
	Streams = "streams"
)

// Group is a share group or a Streams group.
type Group struct {
	Type, State, Assignor string
	Epoch                 int32
	Coordinator           kadm.BrokerDetail
	Members               []Member
	// Topology is nil for a share group, and until a member has sent one.
	Topology *Topology
}

// Member is one of a group.
type Member struct {
	ID, Instance, Client, Host string
	// Topics are those that it has subscribed to, or that its active tasks read.
	Topics   []string
	Assigned kadm.TopicsSet
	// Tasks is nil in a share group. Target is nil unless the member is to have other tasks.
	Tasks, Target *Tasks
}

// coordinator is a group's, with the requests that it serves.
type coordinator struct {
	*kgo.Broker
	detail kadm.BrokerDetail
	keys   []kmsg.ApiVersionsResponseApiKey
}

// findCoordinator is needed because the client does not route Streams requests, and because its
// error for a request that a broker lacks cannot be told from others.
func findCoordinator(ctx context.Context, cl *kgo.Client, name string) (*coordinator, error) {
	found, ok := kadm.NewClient(cl).FindGroupCoordinators(ctx, name)[name]
	if !ok || found.Err != nil {
		return nil, cmp.Or[error](found.Err, kerr.CoordinatorNotAvailable)
	}

	c := &coordinator{Broker: cl.Broker(int(found.NodeID)), detail: kadm.BrokerDetail{NodeID: found.NodeID, Host: found.Host, Port: found.Port}}

	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "thermocline"
	req.ClientSoftwareVersion = "1"
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}

	c.keys = resp.ApiKeys
	return c, kerr.ErrorForCode(resp.ErrorCode)
}

func (c *coordinator) serves(key kmsg.Key) bool {
	return slices.ContainsFunc(c.keys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() })
}

// CheckShareGroups returns an error that says so if a group's coordinator has no share groups.
func CheckShareGroups(ctx context.Context, cl *kgo.Client, name string) error {
	c, err := findCoordinator(ctx, cl, name)
	if err == nil && !c.serves(kmsg.ShareGroupHeartbeat) {
		return fmt.Errorf("broker %d does not serve share groups (KIP-932): they need Thermocline 0.2.0 or Apache Kafka 4.2 on every broker", c.detail.NodeID)
	}
	return err
}

// Describe returns kerr.GroupIDNotFound if the group is of neither type, as all are on older brokers.
func Describe(ctx context.Context, cl *kgo.Client, name string) (*Group, error) {
	c, err := findCoordinator(ctx, cl, name)
	if err != nil {
		return nil, err
	}

	if c.serves(kmsg.ShareGroupDescribe) {
		if g, err := c.describeShare(ctx, name); !absent(err) {
			return g, err
		}
	}

	if c.serves(kmsg.StreamsGroupDescribe) {
		if g, err := c.describeStreams(ctx, kadm.NewClient(cl), name); !absent(err) {
			return g, err
		}
	}
	return nil, kerr.GroupIDNotFound
}

// absent includes UNSUPPORTED_VERSION, the response of a broker on which the feature is off.
func absent(err error) bool {
	return errors.Is(err, kerr.GroupIDNotFound) || errors.Is(err, kerr.UnsupportedVersion)
}

var errOmitted = errors.New("its coordinator's response does not include it")
