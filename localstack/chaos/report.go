package chaos

// What the operator reads of the commands' JSON, as a user's script would.

// report is what `thermocline status` prints.
type report struct {
	Health   finding   `json:"health"`
	Findings []finding `json:"findings"`
	Shards   []struct {
		Move any `json:"move"`
	} `json:"shards"`
}

// moving tells whether the replicas of a shard are changing.
func (r report) moving() bool {
	for _, s := range r.Shards {
		if s.Move != nil {
			return true
		}
	}
	return false
}

type finding struct {
	Level string `json:"level"`
	What  string `json:"what"`
	Do    string `json:"do"`
}

// grave tells whether somebody should act.
func (f finding) grave() bool { return f.Level == "warning" || f.Level == "critical" }

// stopVerdict is what `thermocline broker ok-to-stop` prints.
type stopVerdict struct {
	OK      bool     `json:"ok"`
	Reasons []string `json:"reasons"`
}
