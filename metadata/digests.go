package metadata

import (
	"fmt"
	"hash/crc32"
	"maps"
	"strings"

	"thermocline/metadata/settings"
)

// CutDigests returns a checksum of each thing in a checkpoint's rows that an administrator has set: topics, users, ACLs,
// quotas and settings. Its keys name them for people, like "topic flights". Where a topic's partitions lie does not count.
func CutDigests(rows []Row) (map[string]uint32, error) {
	topics, err := CutTopics(rows)
	if err != nil {
		return nil, err
	}

	digests := map[string]uint32{}
	for _, t := range topics {
		config := maps.Clone(t.Config)
		delete(config, settings.TableDeleted) // The brokers write it, and differently at each site.
		delete(config, settings.TableOwner)
		delete(config, settings.MirrorEnded)
		delete(config, settings.Roll) // It is a request, and no setting.

		if !ReservedTopic(t.Name) {
			digests[TopicLabel(t.Name)] = crc32.ChecksumIEEE(fmt.Append(nil, t.ID, len(t.Shards), config))
		}
	}

	for _, r := range rows {
		if !strings.HasPrefix(r.Key, prefixConfigs) {
			continue
		}

		c, err := decodeConfig(r)
		if err != nil {
			return nil, err
		}
		digests[configLabel(c)] = crc32.ChecksumIEEE(r.Value)
	}
	return digests, nil
}

// TopicLabel is the name of a topic's digest.
func TopicLabel(topic string) string { return "topic " + topic }

// configLabel adds whom and what an ACL is about, since its name is a hash.
func configLabel(c *DynamicConfig) string {
	if c.Kind != ACLConfig {
		return fmt.Sprintf("%s %q", c.Kind, c.Name)
	}

	const deny = "2" // in Kafka's protocol
	effect := "allows"
	if c.Config["permission"] == deny {
		effect = "denies"
	}
	return fmt.Sprintf("acl that %s %q on %q (%.8s)", effect, c.Config["principal"], c.Config["name"], c.Name)
}
