package witness

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
)

// Uploaded is how far the segments in the store show a shard to have come, in the incarnation of a
// log: nothing is uploaded before it is acknowledged. It lists those that follow what the log has
// trimmed, which are few unless the log is old.
func Uploaded(ctx context.Context, store object.Store, cluster string, id metadata.ShardID, log *wal.RecoveredShard) (p shard.Position, _ error) {
	from := format.Name{Kind: format.KindSegment, Shard: uint32(id), Term: log.Snapshot.TrimmedTerm, Number: log.Snapshot.Trimmed}
	own := max(log.Hard.Term, log.Snapshot.Term)
	var newest object.Info
	err := store.List(ctx, fmt.Sprintf("%s%d/", format.Prefix(cluster, from.Kind), id), format.ObjectKey(cluster, from.Key()), func(i object.Info) bool {
		n, err := format.ParseName(strings.TrimPrefix(i.Key, cluster+"/"))
		if err == nil && shard.SameIncarnation(n.Term, own) {
			if p.Term = n.Term; n.Number >= p.Index {
				p.Index, newest = n.Number, i
			}
		}
		return !shard.LaterIncarnation(n.Term, own)
	})
	if p.Acknowledged, p.Election = p.Index, p.Term; err != nil || newest.Size < format.FooterFixedLen {
		return p, err
	}
	footer := make([]byte, format.FooterFixedLen)
	_, err = store.GetRange(ctx, newest.Key, newest.Size-format.FooterFixedLen, footer)
	if err != nil && !errors.Is(err, object.ErrNotFound) && !errors.Is(err, object.ErrRange) && !errors.Is(err, object.ErrCorrupt) {
		return p, err
	}
	if info, _, err := format.SegmentEnd(footer); err == nil { // else its name has told where it begins
		p.Index = max(p.Index, info.LastIndex)
		p.Acknowledged = p.Index
	}
	return p, nil
}
