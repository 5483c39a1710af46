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
	if asksForListedSlots(request) {
		response.Set(metadata.ListedSlotsTag, listed)
	}
	return listed
}

func asksForListedSlots(request *kmsg.Tags) (asks bool) {
	request.Each(func(tag uint32, _ []byte) { asks = asks || tag == metadata.ListedSlotsTag })
	return asks
}

func (l listedSlots) add(slot uint32) {
	if int(slot) < len(l) {
		l[slot] = 1
	}
}
