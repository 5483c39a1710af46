package metadata

import (
	"fmt"
	"hash/crc32"
	"net/url"
	"strings"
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
		if !ReservedTopic(t.Name) {
			digests["topic "+t.Name] = crc32.ChecksumIEEE(fmt.Append(nil, t.ID, len(t.Shards), t.Config))
		}
	}

	for _, r := range rows {
		key, isConfig := strings.CutPrefix(r.Key, prefixConfigs)
		if !isConfig {
			continue
		}

		kind, escaped, _ := strings.Cut(key, "/")
		name, err := url.QueryUnescape(escaped)
		if err != nil {
			return nil, fmt.Errorf("row %s: expected an escaped name: %w", r.Key, ErrCorrupt)
		}
		digests[fmt.Sprintf("%s %q", kind, name)] = crc32.ChecksumIEEE(r.Value)
	}
	return digests, nil
}
