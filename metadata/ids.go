package metadata

import (
	"encoding/base64"
	"fmt"
	"io"
)

// idAttempts bounds how often a reserved id is drawn again; a source that
// yields nothing else is broken.
const idAttempts = 64

// NewTopicID draws a version 4 UUID. Kafka keeps the first two values for
// itself, and avoids ids whose text form begins with a dash, since command
// lines take it for an option.
func NewTopicID(random io.Reader) (TopicID, error) {
	for range idAttempts {
		var id TopicID
		if _, err := io.ReadFull(random, id[:]); err != nil {
			return TopicID{}, fmt.Errorf("metadata: draw a topic id: %w", err)
		}
		id[6] = id[6]&0x0f | 0x40
		id[8] = id[8]&0x3f | 0x80
		if base64.RawURLEncoding.EncodeToString(id[:])[0] != '-' {
			return id, nil
		}
	}
	return TopicID{}, fmt.Errorf("metadata: draw a topic id: %d reserved ones in a row", idAttempts)
}
