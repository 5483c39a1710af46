package api

import "thermocline/cmd/console/survey"

// addState sets the state of a table in a list. An update's error may name the store, so it needs mayWatch.
func (t *Table) addState(byTopic map[string]survey.TableWork, mayWatch bool) {
	work, hasWriter := byTopic[t.Topic]
	if hasWriter {
		t.BehindSeconds = &work.Behind
	}
	if mayWatch {
		t.Failure = work.Failure
	}

	switch {
	case t.Problem != "":
		t.State = "unreadable"
	case work.Failure != "":
		t.State = "failing"
	case work.Late:
		t.State = "behind"
	case t.Location == "":
		t.State = "creating"
	case !hasWriter:
		t.State = "unknown"
	case work.Rewriting:
		t.State = "rewriting"
	case work.TakingOver:
		t.State = "unknown"
	default:
		t.State = "current"
	}
}
