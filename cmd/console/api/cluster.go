package api

import (
	"thermocline/cmd/admin/gate"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/upkeep"
)

// Session is the caller.
type Session struct {
	// Principal is User:ANONYMOUS while the cluster has no users.
	Principal string `json:"principal"`
	// ReadOnly: the cluster has no users, and he is on another machine.
	ReadOnly bool `json:"read_only"`
	// Watches: he may describe the cluster.
	Watches bool `json:"watches"`
	// Administers: he may alter it.
	Administers bool `json:"administers"`
	// LoggedIn: by a session's cookie.
	LoggedIn bool `json:"logged_in"`
	// Bootstrap is where Kafka clients find the broker that is asked.
	Bootstrap survey.Listener `json:"bootstrap"`
}

func getSession(c *call, _ Nothing) (Session, error) {
	return Session{
		Principal: c.Principal, ReadOnly: c.ReadOnly, LoggedIn: c.InSession, Bootstrap: c.station.Listener(),
		Watches: c.Lacks(gate.Watch) == nil, Administers: c.Lacks(gate.Administer) == nil,
	}, nil
}

func logIn(c *call, given gate.Credentials) (Nothing, error) {
	return Nothing{}, c.gate.LogIn(c.w, c.r, given)
}

func logOut(c *call, _ Nothing) (Nothing, error) {
	c.gate.LogOut(c.w, c.r)
	return Nothing{}, nil
}

func getCluster(c *call, _ Nothing) (*survey.Cluster, error) { return c.station.Cluster(), nil }

func getBundle(c *call, _ Nothing) (survey.Bundle, error) { return c.station.Bundle(c.ctx), nil }

// ScrubWish says how to scrub.
type ScrubWish struct {
	// DryRun deletes no orphans.
	DryRun bool `json:"dry_run,omitempty"`
	// Verify reads every object whole, and compares its checksum.
	Verify bool `json:"verify,omitempty"`
	// Reclaim first frees the space of deleted records.
	Reclaim bool `json:"reclaim,omitempty"`
}

// ScrubResult tells of every shard.
type ScrubResult struct {
	DryRun bool                         `json:"dry_run"`
	Shards survey.List[survey.Scrubbed] `json:"shards"`
}

func scrub(c *call, w ScrubWish) (ScrubResult, error) {
	return ScrubResult{w.DryRun, c.station.Scrub(c.ctx, upkeep.Wish(w))}, nil
}
