package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
)

// A table that follows its topic is not copied, and a restore has it written again. That loses rows if the topic is compacted:
// after 1,000 values of 10 keys the table has 1,000 rows, and the topic 10 records.

// losesChangelog tells that a topic has such a table.
func losesChangelog(p *Plan, t *metadata.Topic) bool {
	table := settings.TableOf(t.Config)
	return table.Enabled() && !table.Outlives() && hasCompactedRows(p, t)
}

// LostChangelogs names the topics whose tables a plan does not bring back with all their rows for that reason.
func LostChangelogs(p *Plan) (names []string) {
	for _, t := range p.Topics {
		if losesChangelog(p, t) {
			names = append(names, t.Name)
		}
	}
	return names
}

func warnOfChangelogs(p *Plan, o *Options) {
	if names := LostChangelogs(p); len(names) > 0 {
		o.Say("WARNING: the tables of these compacted topics are written again, without the earlier values that compaction has removed: %s. "+
			"`thermocline table export` saves them from the former cluster's store, until new brokers start on that. "+
			"With %s=-1, a table is copied and restored with all its rows",
			strings.Join(names, ", "), settings.TableRetention)
	}
}

// changelogsLeftBehind describes such tables in a replaced site's store.
// The promoted site's compaction counts too, since it does not wait for a table that is written again.
func changelogsLeftBehind(ctx context.Context, replaced object.Store, old, promoted *Plan) (rows []string, err error) {
	topics := slices.DeleteFunc(slices.Clone(old.Topics), func(t *metadata.Topic) bool { return !losesChangelog(old, t) && !losesChangelog(promoted, t) })
	rows = make([]string, len(topics))

	err = eachTopic(ctx, topics, func(ctx context.Context, i int, t *metadata.Topic) error {
		_, err := tables.Bucket{Store: replaced, Cluster: old.Cluster}.Load(ctx, t)
		switch {
		case err == nil, tables.Damaged(err):
			rows[i] = fmt.Sprintf("table %s, the earlier values that compaction has removed from its topic", t.Name)
		case !errors.Is(err, tables.ErrNoTable):
			return fmt.Errorf("%s: %w", replaced, err)
		}
		return nil
	})
	return slices.DeleteFunc(rows, func(line string) bool { return line == "" }), err
}
