package api

import "thermocline/cmd/console/survey"

// ShareRecords are the sums of a share group's deliveries in all its partitions.
type ShareRecords struct {
	InFlight int64 `json:"in_flight"`
	GivenUp  int64 `json:"given_up"`
	// Partial is set if a broker did not respond, so that its records are missing.
	Partial bool `json:"partial"`
}

// addDeliveries gives each of a share group's offsets its deliveries, and returns their sums.
// The offsets are only those of topics that the caller may describe.
func (c *call) addDeliveries(group string, offsets []Offset) *ShareRecords {
	byPlace, complete := c.station.Deliveries(c.ctx, group)

	sums := &ShareRecords{Partial: !complete}
	for i := range offsets {
		o := &offsets[i]
		d := byPlace[survey.Place{Topic: o.Topic, Partition: o.Partition}]

		o.Deliveries = &d
		sums.InFlight += d.InFlight
		sums.GivenUp += d.GivenUp
	}
	return sums
}
