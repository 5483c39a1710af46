package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/cmd/console"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/archive"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// retireWithin bounds the wait for the tables, and for the brokers' health. Both take seconds.
	retireWithin = 3 * time.Minute
	// retireAskEvery is the pause between two looks at them.
	retireAskEvery = time.Second
)

// retirement checks, after a move, that nothing needs the old store.
type retirement struct {
	brokers    *console.Link
	store, old object.Store
	cluster    string
	verify     bool
	say        func(format string, args ...any)
}

// retired is what was found in the new store.
type retired struct {
	Store      string `json:"store"`
	Checkpoint uint64 `json:"checkpoint"`
	Objects    int64  `json:"objects"`
	Tables     int64  `json:"tables"`
}

func (r retirement) check(ctx context.Context) (found retired, err error) {
	found.Store = r.store.String()
	if found.Checkpoint, err = r.checkRestore(ctx); err != nil {
		return found, err
	}

	err = r.await(ctx, func() (err error) {
		found.Tables, err = r.checkTables(ctx)
		return err
	})
	if err != nil {
		return found, err
	}

	if found.Objects, err = r.brokers.Scrub(ctx, r.verify); err != nil {
		return found, err
	}

	return found, r.await(ctx, func() error { return r.checkHealth(ctx) })
}

// checkRestore fails if a restore from the new store would lack something that the old one cannot give. It returns its checkpoint.
func (r retirement) checkRestore(ctx context.Context) (checkpoint uint64, _ error) {
	mended, err := restore.MendAfterMove(ctx, r.store, r.old, !r.verify)
	if mended.Copied > 0 {
		r.say("the new store had lost %s, which came from the old one again", counted(int64(mended.Copied), "object"))
	}

	switch {
	case err != nil:
		return 0, err
	case len(mended.Damage) > 0:
		return 0, fmt.Errorf("a restore from it would lack something: %s", mended.Damage[0])
	case len(mended.Plan.Gaps) > 0:
		return 0, errors.New("a restore from it would have gaps, which `thermocline restore --dry-run` names")
	}
	return mended.Plan.Cut.Number, nil
}

// await repeats a check until it passes, for at most retireWithin.
func (r retirement) await(ctx context.Context, check func() error) error {
	const patience = 20 * time.Second
	began, said := time.Now(), false

	for {
		err := check()
		if err == nil || time.Since(began) > retireWithin || !sleep.For(ctx, retireAskEvery) {
			return err
		}
		if !said && time.Since(began) > patience {
			said = true
			r.say("waiting: %v", err)
		}
	}
}

// checkTables fails while a table's paths name the old store. It returns how many tables there are.
func (r retirement) checkTables(ctx context.Context) (n int64, err error) {
	cuts, err := archive.Cuts(ctx, r.store, r.cluster)
	if err != nil {
		return 0, err
	}
	if len(cuts) == 0 {
		return 0, errors.New("it has no checkpoint")
	}

	cut, err := archive.ReadCut(ctx, r.store, r.cluster, cuts[0].Number)
	if err != nil {
		return 0, err
	}
	topics, err := metadata.CutTopics(archive.Rows(cut))
	if err != nil {
		return 0, err
	}

	bucket := tables.Bucket{Store: r.store, Cluster: r.cluster}
	for _, t := range topics {
		if !tables.Enabled(t) {
			continue
		}

		v, err := bucket.Load(ctx, t)
		switch {
		case errors.Is(err, tables.ErrNoTable):
			continue
		case err != nil:
			return 0, fmt.Errorf("the table of %s: %w", t.Name, err)
		case v.Location != tables.Location(bucket, t):
			return 0, fmt.Errorf("the table of %s still has paths below %s", t.Name, v.Location)
		}
		n++
	}
	return n, nil
}

// checkHealth fails while the brokers see a grave fault of the store, such as that they use different ones.
func (r retirement) checkHealth(ctx context.Context) error {
	if err := restore.CheckKeepsObjects(ctx, r.store); err != nil {
		return err
	}

	c, err := r.brokers.Cluster(ctx)
	if err != nil {
		return err
	}

	for _, f := range c.Findings {
		if f.Level == survey.Critical && f.About == "store" {
			return errors.New(f.What)
		}
	}
	return nil
}
