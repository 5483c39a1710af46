package index

// PlantedBugs are the mistakes that Plant knows.
var PlantedBugs = map[string]bug{
	"no rounds": noRounds, "newest first": newestFirst, "endless patience": endlessPatience,
	"drift only between fetches": driftOnlyBetweenFetches, "believes any time": believesAnyTime, "forgets the absent": forgetsAbsent,
}

// Plant puts a mistake into a Fetcher that nobody uses yet.
func (f *Fetcher) Plant(name string) { f.planted = PlantedBugs[name] }

// The limits that tests hold a Fetcher to.
const (
	Patience    = patience
	ReadTimeout = readTimeout
)
