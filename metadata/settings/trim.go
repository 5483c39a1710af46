package settings

import "slices"

// TrimRule tells users what Trimmable checks.
const TrimRule = "records can be deleted only if cleanup.policy includes delete"

// Trimmable tells whether DeleteRecords may remove records of a topic with these values of cleanup.policy
// and MirrorOf. As in Kafka, a topic that is only compacted keeps them. A mirror must follow its source's log start.
func Trimmable(cleanupPolicy, mirrorOf string) bool {
	return mirrorOf != "" || slices.Contains(Members(cleanupPolicy), "delete")
}

// Trimmable applies the function of that name to what is in force for a topic with this config.
func (v *Values) Trimmable(config map[string]string) bool {
	c := topicConfig{own: config, brokers: v}
	return Trimmable(c.text("cleanup.policy"), config[MirrorOf])
}
