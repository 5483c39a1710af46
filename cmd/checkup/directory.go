package checkup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"thermocline/cmd/datadir"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

const (
	// AnyNode stands for a node.id that is not known.
	AnyNode = -1
	// namedMax is how many damaged entries get a finding each.
	namedMax = 10
	// looksMax is how often a log is read whose files come and go meanwhile.
	looksMax = 3

	byItself = "a running broker fetches it from the others by itself: start it and them, and delete nothing. If damage comes again, replace the disk"
	asNew    = "start the other brokers, then this one: it takes part as a new replica, and they fill it. If theirs are lost too: `thermocline shard recover --help`, `thermocline restore --help`"
)

// Directory reads all of a data directory as the start of broker node would, and changes
// nothing. cluster is whose it is, if that is known.
func Directory(dir string, node int32) (found []Finding, cluster string) {
	d, err := datadir.Look(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		found = append(found, Found("directory", Warning, "%s does not belong to a broker yet", dir).
			Do("this is normal before the first start. If this broker has run before, mount its volume; without, it takes part as a new replica and the others fill it"))
	case diskRemedy(err) != "":
		return []Finding{Found("directory", Problem, "%v", err).Do(diskRemedy(err))}, ""
	case err != nil:
		found = append(found, Found("directory", Problem, "%v", err))
	case node != AnyNode && d.Node != node:
		found = append(found, Found("directory", Problem, "%s belongs to node.id %d, not %d", dir, d.Node, node).Do("use that number, or this broker's own data.dir"))
	default:
		found = append(found, Found("directory", OK, "%s is that of broker %d, replica %s, cluster %s", dir, d.Node, d.Replica, d.Cluster))
	}
	if d.Aside != "" {
		found = append(found, Found("directory", Warning, "%s holds a log that was moved aside", d.Aside).Do("delete it once the broker is ready, and check the disk"))
	}
	if datadir.Recovering(dir) {
		found = append(found, Found("directory", Problem, "a recovery has begun in %s and has not finished", dir).Do("run `thermocline shard recover` again, then start the broker"))
	}
	if d.Unfit != nil {
		return append(found, Found("log", Problem, "%v", d.Unfit).Do(asNew)), d.Cluster
	}
	if _, err := os.Stat(filepath.Join(dir, datadir.LogDir)); err == nil {
		found = append(found, steadyLog(vfs.ReadOnly(dir))...)
	}
	return found, d.Cluster
}

// steadyLog believes no problem that a running broker's own work may have feigned.
func steadyLog(disk vfs.FS) (found []Finding) {
	for range looksMax {
		if found = readLog(disk); Worst(found) < Problem {
			break
		}
	}
	return found
}

func readLog(disk vfs.FS) (found []Finding) {
	log, err := wal.Verify(disk, datadir.LogDir)
	switch {
	case errors.Is(err, wal.ErrCorrupt):
		return []Finding{Found("log", Problem, "beyond repair: %v", err).Do(asNew)}
	case errors.Is(err, wal.ErrVersion):
		return []Finding{Found("log", Problem, "%v", err).Do("use the newer binary that wrote it")}
	case err != nil:
		return []Finding{Found("log", Problem, "%v", err).Do(diskRemedy(err))}
	}
	if log.Headers > 0 {
		found = append(found, Found("log", Warning, "damaged headers: %d", log.Headers).Do("the next start repairs them from their second copies; check the disk"))
	}
	for _, d := range log.Damaged[:min(len(log.Damaged), namedMax)] {
		found = append(found, Found("log", Problem, "damaged: %v", d))
	}
	if more := len(log.Damaged) - namedMax; more > 0 {
		found = append(found, Found("log", Problem, "and %d more, which `thermocline inspect wal` lists", more))
	}
	entries := 0
	for _, id := range slices.Sorted(maps.Keys(log.Shards)) {
		s := log.Shards[id]
		if entries += len(s.Entries); s.Snapshot.File == "" {
			continue
		}
		if _, _, err := shard.VerifySnapshot(disk, datadir.LogDir, s.Snapshot.File); err != nil {
			found = append(found, Found("snapshot", Problem, "damaged: shard %d, index %d: %v", id, s.Snapshot.Index, err))
		}
	}
	if len(found) == 0 {
		return []Finding{Found("log", OK, "%d shards, their snapshots and %d entries: all checksums match", len(log.Shards), entries)}
	}
	if Worst(found) == Problem {
		found[len(found)-1].Remedy = byItself
	}
	return found
}
