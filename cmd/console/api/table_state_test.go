package api

import (
	"testing"

	"thermocline/cmd/console/survey"
)

func TestStatesOfTables(t *testing.T) {
	work := map[string]survey.TableWork{
		"current":   {Behind: 900},
		"behind":    {Behind: 40, Late: true, TakingOver: true, Rewriting: true},
		"rewriting": {Rewriting: true},
		"failing":   {Behind: 900, Failure: "PUT s3://bucket: access denied"},
	}

	for _, table := range []Table{
		{Topic: "current", Location: "there"}, {Topic: "behind", Location: "there"}, {Topic: "rewriting", Location: "there"}, {Topic: "failing"},
		{Topic: "behind"}, // It cannot make its first commit.
		{Topic: "unknown", Location: "there"}, {Topic: "creating"}, {Topic: "unreadable", Problem: "the store is down"},
	} {
		table.addState(work, false)
		if table.State != table.Topic || table.Failure != "" {
			t.Errorf("expected the state %s and no error's text, found %+v", table.Topic, table)
		}

		table.addState(work, true)
		if table.Failure != work[table.Topic].Failure {
			t.Errorf("whoever may describe the cluster gets the error's text, but found %+v", table)
		}
	}

	moved := Table{Topic: "moved", Location: "there"}
	moved.addState(map[string]survey.TableWork{"moved": {Behind: 1, TakingOver: true}}, false)
	if moved.State != "unknown" {
		t.Errorf("expected that a new writer does not vouch for a table, found %+v", moved)
	}
}
