package main

import (
	"fmt"
	"io"
	"strings"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

// taskTable lists a Streams group's members.
func (g *groupState) taskTable(out io.Writer) error {
	w := cli.Table(out, "MEMBER", "CLIENT", "HOST", "ACTIVE", "STANDBY", "WARM-UP")
	for _, m := range g.Members {
		now, target := m.Tasks, m.TargetTasks
		if target == nil {
			target = now
		}

		_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", m.columns(),
			tasksText(now.Active, target.Active), tasksText(now.Standby, target.Standby), tasksText(now.Warmup, target.Warmup))
	}
	return w.Flush() // it has the errors of the writes
}

// tasksText names a member's tasks, and those that it is to have if they differ.
func tasksText(now, target []string) string {
	if namesText(now) == namesText(target) {
		return namesText(now)
	}
	return namesText(now) + " → " + namesText(target)
}

func topologyTable(out io.Writer, t *groups.Topology) error {
	w := cli.Table(out, "SUBTOPOLOGY", "SOURCES", "REPARTITION-SOURCES", "REPARTITION-SINKS", "CHANGELOGS")
	for _, s := range t.Subtopologies {
		_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", cli.Shown(s.ID),
			namesText(s.Sources), namesText(s.RepartitionSources), namesText(s.RepartitionSinks), namesText(s.Changelogs))
	}
	return w.Flush() // it has the errors of the writes
}

func namesText(names []string) string {
	if len(names) == 0 {
		return "-"
	}
	return cli.Shown(strings.Join(names, ","))
}
