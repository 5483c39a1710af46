package fetch

import "github.com/twmb/franz-go/pkg/kmsg"

// probeTag is a tagged field of a Fetch request. It is far above those that Kafka gives out, and Kafka ignores it.
const probeTag = 0x5444

// MarkProbe exempts a request from topics' drifts. It is for tools that look at single places, or read
// partitions one by one. They would otherwise wait for partitions that they do not go on with.
func MarkProbe(req *kmsg.FetchRequest) { req.UnknownTags.Set(probeTag, []byte{1}) }

func isProbe(req *kmsg.FetchRequest) (marked bool) {
	req.UnknownTags.Each(func(tag uint32, _ []byte) { marked = marked || tag == probeTag })
	return marked
}
