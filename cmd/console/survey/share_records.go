package survey

import "context"

// Deliveries are a share group's records in one partition that only brokers' memory knows of.
type Deliveries struct {
	// InFlight counts those that members have acquired and not acknowledged.
	InFlight int64 `json:"in_flight"`
	// GivenUp counts those that have failed their last delivery. A broker's count begins at its start.
	GivenUp int64 `json:"given_up"`
	// LastGivenUp is the offset of the last of those, and LastGivenUpAt its time; both are absent without one.
	LastGivenUp   *int64 `json:"last_given_up,omitempty"`
	LastGivenUpAt int64  `json:"last_given_up_ms,omitempty"`
}

func (d *Deliveries) add(other Deliveries) {
	d.InFlight += other.InFlight
	d.GivenUp += other.GivenUp

	if other.LastGivenUpAt > d.LastGivenUpAt {
		d.LastGivenUp = other.LastGivenUp
		d.LastGivenUpAt = other.LastGivenUpAt
	}
}

type partitionDeliveries struct {
	Place Place `json:"place"`
	Deliveries
}

var askDeliveries = newQuestion("deliveries", quick, func(s *Station, _ context.Context, group string) (all []partitionDeliveries) {
	if s.o.ShareReport == nil {
		return nil
	}

	for key, report := range s.o.ShareReport(group) {
		row := s.o.View.TopicByID(key.Topic)
		if row == nil {
			continue
		}

		d := Deliveries{InFlight: report.InFlight, GivenUp: report.GivenUp}
		if report.GivenUp > 0 {
			d.LastGivenUp = &report.LastGivenUp
			d.LastGivenUpAt = report.LastGivenUpAt.UnixMilli()
		}
		all = append(all, partitionDeliveries{Place: Place{Topic: row.Name, Partition: key.Partition}, Deliveries: d})
	}
	return all
})

// Deliveries adds up what all brokers have of a share group, since former leaders have given up
// records too. Its keys have no offsets. complete is false if a live broker did not respond.
func (s *Station) Deliveries(ctx context.Context, group string) (sums map[Place]Deliveries, complete bool) {
	reports, silent := askDeliveries.askAll(ctx, s, group)

	sums = map[Place]Deliveries{}
	for _, partitions := range reports {
		for _, p := range partitions {
			sum := sums[p.Place]
			sum.add(p.Deliveries)
			sums[p.Place] = sum
		}
	}
	return sums, len(silent) == 0
}
