package survey

import (
	"strings"
	"testing"

	"thermocline/metadata"
)

func TestAReaderIsNotReadyIfAllBrokersLackItsConnection(t *testing.T) {
	const reader = 9
	connected := vitals{Report: Report{Readers: map[metadata.BrokerID]bool{reader: true}}}
	unconnected := vitals{Report: Report{Readers: map[metadata.BrokerID]bool{reader: false}}}
	older := vitals{}

	for _, tc := range []struct {
		name string
		told map[metadata.BrokerID]vitals
		want string
	}{
		{"connected to one", map[metadata.BrokerID]vitals{1: unconnected, 2: connected}, Ready},
		{"connected to none", map[metadata.BrokerID]vitals{1: unconnected, 2: unconnected}, NotReady},
		{"beside an older broker", map[metadata.BrokerID]vitals{1: unconnected, 2: older}, Ready},
	} {
		rows := &metadata.Cluster{
			Brokers: []*metadata.Broker{{ID: 1}, {ID: 2}},
			Readers: []*metadata.Broker{{ID: reader, Reader: true, ReadsNextStore: true}},
		}

		c := assemble(rows, &metadata.Cuts{}, tc.told, nil)
		c.judge(1)

		if b := c.Brokers[2]; b.State != tc.want || b.StoreMove == nil {
			t.Errorf("%s: expected a reader that is %s and reads the next store, found %+v", tc.name, tc.want, b)
		}
		if named := strings.Contains(c.Health.What, "Reader 9 is not ready"); named != (tc.want == NotReady) {
			t.Errorf("%s: the reader is %s, and the health is %+v", tc.name, tc.want, c.Health)
		}
	}
}
