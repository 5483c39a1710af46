package api

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/console/survey"
	"thermocline/ingest/acl"
	"thermocline/metadata"
)

// Policy is what a topic keeps.
type Policy struct {
	// Cleanup is its cleanup.policy.
	Cleanup string `json:"cleanup_policy"`
	// RetentionMs and RetentionBytes are -1 for no limit.
	RetentionMs    int64 `json:"retention_ms"`
	RetentionBytes int64 `json:"retention_bytes"`
}

// Replication is that of the partition with the fewest in-sync replicas.
type Replication struct {
	InSync   int `json:"in_sync"`
	Replicas int `json:"replicas"`
}

// addPolicies fills in what the caller may know and this broker can tell.
func (c *call) addPolicies(topics []*Topic) {
	var req kmsg.DescribeConfigsRequest
	byName := map[string]*Topic{}
	for _, t := range topics {
		// A refusal would go into the audit log at every refresh.
		if !c.May(acl.DescribeConfigs, acl.Topic(t.Name)) {
			continue
		}

		byName[t.Name] = t
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: t.Name,
			ConfigNames:  []string{"cleanup.policy", "retention.ms", "retention.bytes"},
		})
	}
	if len(byName) == 0 {
		return
	}

	resp, err := req.RequestWith(c.ctx, c.here())
	if err != nil {
		return
	}

	for _, r := range resp.Resources {
		if t := byName[r.ResourceName]; t != nil {
			t.Policy = policyOf(r.Configs)
		}
	}
}

// policyOf is nil if the settings are missing, as they are beside an error.
func policyOf(configs []kmsg.DescribeConfigsResponseResourceConfig) *Policy {
	values := map[string]string{}
	for _, one := range configs {
		if one.Value != nil {
			values[one.Name] = *one.Value
		}
	}

	ms, msErr := strconv.ParseInt(values["retention.ms"], 10, 64)
	bytes, bytesErr := strconv.ParseInt(values["retention.bytes"], 10, 64)
	if msErr != nil || bytesErr != nil {
		return nil
	}
	return &Policy{Cleanup: values["cleanup.policy"], RetentionMs: ms, RetentionBytes: bytes}
}

func (c *call) addReplication(topics []*Topic) {
	shards := map[metadata.ShardID]Replication{}
	for _, s := range c.station.Cluster().Shards {
		shards[s.ID] = replicationOf(s)
	}

	for _, t := range topics {
		row := c.station.View().Topic(t.Name)
		if row == nil { // deleted meanwhile
			continue
		}

		for _, id := range row.Shards {
			if r, ok := shards[id]; ok && (t.Replication == nil || r.InSync < t.Replication.InSync) {
				t.Replication = &r
			}
		}
	}
}

func replicationOf(s survey.Shard) Replication {
	r := Replication{Replicas: len(s.Replicas)}
	for _, replica := range s.Replicas {
		if replica.Follows {
			r.InSync++
		}
	}
	return r
}
