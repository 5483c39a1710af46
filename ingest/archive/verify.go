package archive

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// verifyEvery is the least time between two checks of the newest checkpoint.
const verifyEvery = 25 * time.Second

// verify checks that the store still has the newest checkpoint and its snapshots. If not, the next
// checkpoint is due, and so is the sweep, which has lost snapshots uploaded again.
func (c *Cutter) verify(ctx context.Context) {
	if len(c.known) == 0 || c.o.Alone || c.now().Sub(c.verified) < verifyEvery {
		return
	}
	c.verified = c.now()

	cluster, newest := c.o.View.Cluster().Info.ID, c.known[len(c.known)-1]
	missing := func(key string) bool {
		_, err := c.o.Store.Head(ctx, key)
		return errors.Is(err, object.ErrNotFound)
	}

	if key := format.CutKey(cluster, newest.Number); missing(key) {
		c.o.Logger.Error("the newest checkpoint is missing from the store, which may be an older copy: `thermocline status` says whether records are missing too", "object", key)
		c.content = [sha256.Size]byte{}
	}
	for _, s := range newest.snapshots {
		if missing(format.ObjectKey(cluster, s.Object.Key())) {
			c.swept = time.Time{}
			return
		}
	}
}
