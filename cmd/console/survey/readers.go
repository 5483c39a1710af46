package survey

import (
	"fmt"

	"thermocline/metadata"
	"thermocline/tiering/marker"
)

// describeReader fills in what is known of a reader. It has no peer listener and cannot be asked,
// so its state comes from the brokers, which send it consumers only while it is connected to them.
func describeReader(b *Broker, row *metadata.Broker, told map[metadata.BrokerID]vitals) {
	if row.ReadsNextStore {
		b.StoreMove = &marker.Position{}
	}

	// A broker that is silent about the reader, as one of 0.3.0 is, may well have a connection from it.
	for _, v := range told {
		connected, known := v.Readers[row.ID]
		if connected || !known {
			return
		}
	}

	if len(told) > 0 {
		b.State = NotReady
		b.Reasons = []string{"no broker that responds has a connection from it"}
	}
}

// judgeReaders finds readers that get no consumers. That is a notice, since the leaders serve
// those consumers, and since every reader is in this state for a moment when it starts.
func (c *Cluster) judgeReaders() {
	for _, b := range c.Brokers {
		if b.Reader && b.State == NotReady {
			c.find(Notice, "brokers", fmt.Sprintf("reader %d is not ready: %s", b.ID, b.Reasons[0]),
				"The leaders serve its consumers meanwhile. If this persists, its /readyz and its log say why. After a restore, start it again.")
		}
	}
}
