package broker

import (
	"context"
	"fmt"
	"strings"

	"thermocline/metadata"
)

// keptNamesMax is how many topics a notice names, and keptLoggedMax how many the log does.
const (
	keptNamesMax  = 5
	keptLoggedMax = 100
)

// markRetention keeps the default retention away from topics that are older than retention. It comes before
// the registration: with that the brokers may begin to delete.
func (b *Broker) markRetention(ctx context.Context) error {
	done := false
	mark := func(ctx context.Context) (err error) {
		done, err = metadata.MarkRetention(ctx, b.store, b.view.Cluster())
		return err
	}
	if err := metadata.Retry(ctx, b.log, mark); err != nil {
		return err
	}

	if kept := b.keptTopics(); len(kept) > 0 {
		b.log.Warn("topics that were created before retention existed keep all their records; set retention.ms on each to change or to confirm that",
			"topics", len(kept), "first", kept[:min(len(kept), keptLoggedMax)])
	}

	// Until the end of the upgrade is recorded, each change of the metadata is a reason to mark again.
	b.work.Go(func() {
		for !done {
			changed := b.view.Changed()
			err := metadata.Retry(b.ctx, b.log, mark)
			if err != nil && b.ctx.Err() == nil {
				b.log.Warn("recording the end of the upgrade failed: new topics keep all their records too; will retry", "error", err)
			}

			select {
			case <-changed:
			case <-b.ctx.Done():
				return
			}
		}
	})
	return nil
}

// keptTopics names the topics that the brokers' default retention would delete from, and does not.
func (b *Broker) keptTopics() (names []string) {
	info := b.view.Cluster().Info
	values := b.settings.Values()

	for _, t := range b.view.Topics() {
		if !info.BeforeRetention(t) || metadata.ReservedTopic(t.Name) {
			continue
		}

		byDefault := values.Topic(t.Config)
		keepingAll := values.Topic(values.KeepingAll(t.Config))
		if byDefault.Deletes && byDefault != keepingAll {
			names = append(names, t.Name)
		}
	}

	return names
}

// keptText names them for status; empty if there are none. With ACLs not everybody may know their names.
func (b *Broker) keptText() string {
	switch kept := b.keptTopics(); {
	case len(kept) == 0:
		return ""
	case b.settings.Values().Authorizes():
		return fmt.Sprintf("%d, which the brokers name in their logs when they start", len(kept))
	case len(kept) > keptNamesMax:
		return fmt.Sprintf("%s and %d more", strings.Join(kept[:keptNamesMax], ", "), len(kept)-keptNamesMax)
	default:
		return strings.Join(kept, ", ")
	}
}
