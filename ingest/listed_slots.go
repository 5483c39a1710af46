package ingest

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
)

// listedSlots is the value of metadata.ListedSlotsTag in a response.
type listedSlots []byte

// trackListedSlots adds that field to a response if the request asks for it. It is filled as the slots respond.
func trackListedSlots(slots int, request, response *kmsg.Tags) listedSlots {
	listed := make(listedSlots, slots)
	request.Each(func(tag uint32, _ []byte) {
		if tag == metadata.ListedSlotsTag {
			response.Set(tag, listed)
		}
	})
	return listed
}

func (l listedSlots) add(slot uint32) {
	if int(slot) < len(l) {
		l[slot] = 1
	}
}
