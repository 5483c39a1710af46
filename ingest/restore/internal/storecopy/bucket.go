package storecopy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/tiering/object"
)

// This file does for a copy's bucket what brokers do for theirs.

const (
	// maintainEvery is the pause between two runs of maintainBucket, and maintainWithin bounds each of its steps.
	maintainEvery, maintainWithin = time.Hour, 30 * time.Second
	// purgeEvery is the pause between two listings of all versions, and purgeWithin bounds one.
	purgeEvery, purgeWithin = 6 * time.Hour, 5 * time.Minute
	// abortAge is how old an upload must be to count as cut off: longer than any takes, since `--verify` may run beside the copier.
	abortAge = 24 * time.Hour
)

func (c *Copier) maintainBucket(ctx context.Context) {
	if c.o.Promoting || time.Since(c.maintained) < maintainEvery {
		return
	}
	c.maintained = time.Now()

	WarnOfBucket(ctx, c.given.To, c.o.Say)

	if err := c.abortUploads(ctx); err != nil && ctx.Err() == nil {
		c.o.Say("WARNING: the destination %s may keep parts of uploads that were cut off: %v", c.o.To, err)
	}
	if err := c.deleteOldVersions(ctx); err != nil && ctx.Err() == nil {
		c.o.Say("WARNING: the destination %s keeps old versions of objects, erased records too: %v", c.o.To, err)
	}
}

// WarnOfBucket tells what in the configuration of a copy's bucket deletes objects, or keeps erased ones.
func WarnOfBucket(ctx context.Context, store object.Store, say func(format string, args ...any)) {
	ctx, cancel := context.WithTimeout(ctx, maintainWithin)
	defer cancel()

	notices, err := object.Inspect(ctx, store)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		say("WARNING: it is not known whether a rule deletes objects of the copy %s: %v", store, err)
	}

	for _, n := range notices {
		if n.Severity != object.Note {
			say("WARNING: the copy %s: %s. See \"What not to switch on\" in docs/bucket.md", store, n.Found)
		}
	}
}

// abortUploads deletes what a killed copier has left of its uploads. No sweep lists that, and it has records.
func (c *Copier) abortUploads(ctx context.Context) error {
	uploads, ok := object.As[object.Uploads](c.given.To)
	if !ok {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, maintainWithin)
	defer cancel()

	_, err := uploads.AbortUploads(ctx, abortAge)
	return err
}

// deleteOldVersions acts only under versions=delete. The state is replaced thousands of times a day, and stores limit
// an object's versions. Other objects have old versions only from before that was set, or after a crash.
func (c *Copier) deleteOldVersions(ctx context.Context) error {
	versions, ok := object.As[object.Versions](c.given.To)
	if !ok {
		return nil
	}

	prefixes, within := stateKeys(c.cluster), maintainWithin
	if time.Since(c.purged) >= purgeEvery {
		c.purged = time.Now()
		prefixes, within = []string{c.cluster + "/"}, purgeWithin
	}

	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for _, prefix := range prefixes {
		if err := versions.DeleteOldVersions(ctx, prefix); err != nil {
			return err
		}
	}
	return nil
}

// CheckKeepsObjects fails for a store whose bucket is set to delete the cluster's objects. Brokers would say so only minutes after a move.
func CheckKeepsObjects(ctx context.Context, store object.Store) error {
	notices, err := object.Inspect(ctx, store)
	for _, n := range notices {
		if n.Severity == object.Danger {
			return fmt.Errorf("the new store %s: %s", store, n)
		}
	}
	return err
}
