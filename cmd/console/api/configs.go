package api

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/console/survey"
)

// Configs are settings by name.
type Configs struct {
	Configs survey.List[Config] `json:"configs"`
}

// Config is a setting, as DescribeConfigs tells it.
type Config struct {
	Name string `json:"name"`
	// Value is absent if there is none, or it is a secret.
	Value *string `json:"value,omitempty"`
	// Source is Kafka's name for where the value is from, such as DEFAULT_CONFIG.
	Source   string  `json:"source"`
	ReadOnly bool    `json:"read_only"`
	About    *string `json:"about,omitempty"`
}

type configChange struct {
	// Configs are the new values; null returns a setting to its default.
	Configs map[string]*string `json:"configs"`
}

type topicConfigChange struct {
	ofTopic
	configChange
}

type groupConfigChange struct {
	ofGroup
	configChange
}

func getGroupConfigs(c *call, in ofGroup) (Configs, error) {
	return c.configs(kmsg.ConfigResourceTypeGroupConfig, in.Group)
}

func alterGroupConfigs(c *call, in groupConfigChange) (Nothing, error) {
	// Brokers accept the deletion of any name, so a misspelt setting would stay in force.
	known, err := getGroupConfigs(c, in.ofGroup)
	if err != nil {
		return Nothing{}, err
	}

	for name := range in.Configs {
		if !slices.ContainsFunc(known.Configs, func(s Config) bool { return s.Name == name }) {
			return Nothing{}, invalid("groups have no setting %.80q", name)
		}
	}

	return Nothing{}, c.alter(kmsg.ConfigResourceTypeGroupConfig, in.Group, in.Configs)
}

func getTopicConfigs(c *call, in ofTopic) (Configs, error) {
	return c.configs(kmsg.ConfigResourceTypeTopic, in.Topic)
}

func getBrokerConfigs(c *call, _ Nothing) (Configs, error) {
	return c.configs(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(c.station.Self())))
}

func alterTopicConfigs(c *call, in topicConfigChange) (Nothing, error) {
	return Nothing{}, c.alter(kmsg.ConfigResourceTypeTopic, in.Topic, in.Configs)
}

func alterBrokerConfigs(c *call, in configChange) (Nothing, error) {
	return Nothing{}, c.alter(kmsg.ConfigResourceTypeBroker, "", in.Configs)
}

func rollTopic(c *call, in ofTopic) (Nothing, error) {
	now := strconv.FormatInt(time.Now().UnixMilli(), 10)
	return Nothing{}, c.alter(kmsg.ConfigResourceTypeTopic, in.Topic, map[string]*string{"thermocline.roll": &now})
}

func (c *call) configs(kind kmsg.ConfigResourceType, name string) (out Configs, _ error) {
	req := kmsg.DescribeConfigsRequest{IncludeDocumentation: true, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}}
	resp, err := req.RequestWith(c.ctx, c.here())
	if err != nil {
		return out, err
	}
	r := resp.Resources[0]
	for _, one := range r.Configs {
		out.Configs = append(out.Configs, Config{one.Name, one.Value, one.Source.String(), one.ReadOnly, one.Documentation})
	}
	slices.SortFunc(out.Configs, func(a, b Config) int { return cmp.Compare(a.Name, b.Name) })
	return out, coded(r.ErrorCode, r.ErrorMessage)
}

func (c *call) alter(kind kmsg.ConfigResourceType, name string, configs map[string]*string) error {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for key, value := range configs {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: value}
		if value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		r.Configs = append(r.Configs, change)
	}
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	resp, err := req.RequestWith(c.ctx, c.here())
	if err != nil {
		return err
	}
	return coded(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}
