package index

import "time"

// bug is a mistake that tests plant in a Fetcher, to see their checks find it.
type bug uint8

const (
	_ bug = iota
	// noRounds serves the oldest partitions again and again.
	noRounds
	// newestFirst turns the order within a round around.
	newestFirst
	// endlessPatience waits for an object that hangs until its read times out.
	endlessPatience
	// driftOnlyBetweenFetches holds partitions back, but cuts no read at the horizon.
	driftOnlyBetweenFetches
	// believesAnyTime holds a partition back for a timestamp that is wrong.
	believesAnyTime
	// forgetsAbsent lets partitions run away from one that is in the consumer's buffer.
	forgetsAbsent
)

func (f *Fetcher) patience() time.Duration {
	if f.planted == endlessPatience {
		return readTimeout
	}
	return patience
}
