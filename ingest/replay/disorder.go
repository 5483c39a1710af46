package replay

// Position names a record, and tells its time.
type Position struct {
	Topic             string
	Partition         int32
	Offset, Timestamp int64
}

// Disorder tells how far the result of a merge is from being sorted, because each partition keeps its own order.
type Disorder struct {
	// Late counts the records that came after one with a later timestamp. Those without a timestamp do not count.
	Late int64
	// Worst is the record that has held back the most of them, and Held is how many.
	Worst Position
	Held  int64
}

// orderCheck finds the Disorder of the records that it sees.
type orderCheck struct {
	Disorder
	// latest has the highest timestamp so far, and held counts the late records since.
	latest Position
	held   int64
	begun  bool
}

func (c *orderCheck) see(record Position) {
	switch {
	case record.Timestamp == -1: // It has none. Other negative values are times before 1970.
	case !c.begun || record.Timestamp >= c.latest.Timestamp:
		c.latest, c.held = record, 0
		c.begun = true
	default:
		c.Late++
		c.held++
		if c.held > c.Held {
			c.Worst, c.Held = c.latest, c.held
		}
	}
}
