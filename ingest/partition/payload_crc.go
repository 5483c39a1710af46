package partition

import "hash/crc32"

// PayloadCRC returns the CRC32C of a payload whose batches have right CRCs, without reading large ones again.
// The leader has checked them when they came in, and a follower does so in CheckPayload.
func (*stateMachine) PayloadCRC(payload []byte) uint32 {
	crc, summed := uint32(0), 0
	for pos := 0; pos < len(payload); {
		it, next, err := nextItem(payload, pos)
		if err != nil {
			break
		}
		pos = next

		if !it.written() {
			continue
		}
		if b, err := itemBatch(it.body); err == nil {
			crc = crc32.Update(crc, castagnoli, payload[summed:it.pos])
			crc, summed = b.UpdateCRC(crc), next
		}
	}
	return crc32.Update(crc, castagnoli, payload[summed:])
}
