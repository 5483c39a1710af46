package index

import "runtime"

// PlantedBugs are the mistakes that Plant knows.
var PlantedBugs = map[string]bug{
	"no rounds": noRounds, "newest first": newestFirst, "endless patience": endlessPatience,
	"drift only between fetches": driftOnlyBetweenFetches, "believes any time": believesAnyTime, "forgets the absent": forgetsAbsent,
}

// Plant puts a mistake into a Fetcher that nobody uses yet.
func (f *Fetcher) Plant(name string) { f.planted = PlantedBugs[name] }

// HoldsProcessor tells whether any plan has one.
func (f *Fetcher) HoldsProcessor() bool {
	all := int64(max(runtime.GOMAXPROCS(0)-1, 1))
	if !f.processors.TryAcquire(all) {
		return true
	}

	f.processors.Release(all)
	return false
}

// The limits that tests hold a Fetcher to.
const (
	Patience    = patience
	ReadTimeout = readTimeout

	StepsPerSlice = stepsPerSlice
	Rest          = rest
	EstimatesMax  = estimatesMax
)
