package survey

import "context"

// TableWork is what only the broker that writes a table knows of it.
type TableWork struct {
	// Behind is for how many seconds the oldest record that it lacks has been in the topic, at least.
	Behind float64 `json:"behind_seconds,omitempty"`
	// Late is set if that is long enough for status to warn.
	Late bool `json:"late,omitempty"`
	// TakingOver is set while a new writer cannot tell how far behind it is.
	TakingOver bool `json:"taking_over,omitempty"`
	// Failure is set if its last updates have failed.
	Failure string `json:"failure,omitempty"`
	// Rewriting is set while some of its files are still to be written again.
	Rewriting bool `json:"rewriting,omitempty"`
}

var askTableWork = newQuestion("table work", quick, func(s *Station, _ context.Context, _ struct{}) map[string]TableWork {
	byTopic := map[string]TableWork{}
	writer := s.o.Upkeep.Tables
	for _, t := range writer.Status() {
		work := TableWork{Behind: t.Behind.Seconds(), Late: writer.IsLate(&t), TakingOver: t.TakingOver, Rewriting: t.IsRewritten()}
		if t.Err != nil {
			work.Failure = t.Err.Error()
		}
		byTopic[t.Topic.Name] = work
	}
	return byTopic
})

// TableWork returns that of each table whose writer responds, by topic.
func (s *Station) TableWork(ctx context.Context) map[string]TableWork {
	byBroker, _ := askTableWork.askAll(ctx, s, struct{}{})
	return union(byBroker)
}
