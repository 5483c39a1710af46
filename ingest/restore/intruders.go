package restore

import (
	"context"
	"strings"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// withoutIntruders leaves out the newest checkpoints as far as they are of a life that has been replaced.
// A tool that mirrors the former site's bucket brings such ones, until the controller deletes them.
func withoutIntruders(ctx context.Context, o *Options, cluster string, cuts []archive.CutInfo) ([]archive.CutInfo, error) {
	var founded uint64
	err := archive.ListAll(ctx, o.Store, format.CutPrefix(cluster), "", func(i object.Info) {
		if key, isClaim := strings.CutSuffix(i.Key, claimSuffix); isClaim {
			number, _ := format.ParseCutKey(cluster, key) // 0 for another name
			founded = max(founded, number)
		}
	})
	if err != nil || founded == 0 {
		return cuts, err
	}

	for i, info := range cuts {
		if info.Number < founded {
			break // nothing is left of that life
		}

		c, err := archive.ReadCut(ctx, o.Store, cluster, info.Number)
		if damaged(err) {
			break
		}
		if err != nil {
			return nil, err
		}

		if row, err := metadata.CutCluster(cutRows(c)); err != nil || row.Restored.Cut >= founded {
			if i > 0 {
				o.Say("%d checkpoints are left out: they are of the cluster that this one has replaced", i)
			}
			return cuts[i:], nil
		}
	}
	return cuts, nil
}
