package api

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/cli/groups"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/acl"
	"thermocline/metadata"
)

const (
	// clientID is the console's in the audit log, and for quotas.
	clientID = "thermocline-console"
	// retryFor outlasts an election.
	retryFor = 5 * time.Second
)

// kafka is a client that is logged in as the caller.
func (c *call) kafka() *kgo.Client {
	if c.client != nil {
		return c.client
	}
	var err error
	c.client, err = kgo.NewClient(
		kgo.SeedBrokers("this-broker"), kgo.Dialer(c.dial), kgo.ClientID(clientID), kgo.DisableClientMetrics(),
		kgo.RetryTimeout(retryFor), kgo.MetadataMinAge(100*time.Millisecond), groups.OffsetsByName(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(2*maxBody),
	)
	if err != nil {
		panic(err) // the options are the same every time
	}
	return c.client
}

func (c *call) admin() *kadm.Client { return kadm.NewClient(c.kafka()) }

// here is this broker: what it has changed itself, it shows at once.
func (c *call) here() kmsg.Requestor { return c.kafka().SeedBrokers()[0] }

func (c *call) hangUp() {
	if c.client != nil {
		c.client.Close()
	}
}

// dial takes an address for the name of a broker, and never connects to it.
func (c *call) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	to := metadata.NoBroker
	for _, b := range c.station.View().Cluster().Brokers {
		if survey.Address(b) == addr && (b.Alive || to == metadata.NoBroker) {
			to = b.ID
		}
	}
	return c.station.DialKafka(ctx, to, survey.Guest{Principal: c.Principal, Host: c.Host})
}

// topic finds one that the caller may describe: no other exists for him.
func (c *call) topic(name string) (*metadata.Topic, error) {
	if row := c.station.View().Topic(name); row != nil && c.May(acl.Describe, acl.Topic(name)) {
		return row, nil
	}
	return nil, gate.Refuse(http.StatusNotFound, "there is no topic %.250q", name)
}

// refusal gives any error its status. What is not the caller's mistake may pass.
func refusal(err error) *gate.Refusal {
	if r, ok := errors.AsType[*gate.Refusal](err); ok {
		return r
	}
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
		return refusal(shards.Errs[0].Err)
	}
	code, ok := errors.AsType[*kerr.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return &gate.Refusal{Status: http.StatusGatewayTimeout, Why: "the brokers or the object store did not respond in time"}
	case !ok:
		return &gate.Refusal{Status: http.StatusServiceUnavailable, Why: err.Error()}
	}
	r := &gate.Refusal{Status: http.StatusBadRequest, Why: code.Description}
	switch kind, denied := strings.CutSuffix(code.Message, "_AUTHORIZATION_FAILED"); {
	case denied:
		r.Status, r.Why = http.StatusForbidden, "no ACL allows you to do that with this "+strings.ToLower(kind)
	case code == kerr.UnknownTopicOrPartition, code == kerr.GroupIDNotFound, code == kerr.ResourceNotFound:
		r.Status = http.StatusNotFound
	case code == kerr.NonEmptyGroup, code == kerr.UnknownMemberID:
		r.Status, r.Why = http.StatusConflict, "the group has members: stop its consumers first"
	case code == kerr.TopicAlreadyExists:
		r.Status = http.StatusConflict
	case code.Retriable:
		r.Status = http.StatusServiceUnavailable
	}
	return r
}

// explained prefers a broker's own message, which knows more than its code.
func explained(err error, message string) error {
	if err == nil {
		return nil
	}
	r := *refusal(err)
	if r.Status != http.StatusForbidden || strings.Contains(message, "needs an ACL") {
		r.Why = cmp.Or(message, r.Why)
	}
	return &r
}

// coded is explained for the fields of a response.
func coded(code int16, message *string) error {
	return explained(kerr.ErrorForCode(code), *cmp.Or(message, new("")))
}
