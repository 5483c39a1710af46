package chaos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"thermocline/localstack/faults/history"
)

// rotCaches spoils the caches on the disks of running brokers, and has a consumer replay all events.
// Then it kills a broker, which finds spoiled files at its next start.
func rotCaches(in *injury) error {
	ctx, cancel := context.WithTimeout(in.ctx, patience)
	defer cancel()

	before, err := damagedCacheFiles(in)
	if err != nil {
		return err
	}

	// A broker may have evicted a file before anybody reads it, or have none yet.
	err = await(ctx, "a broker finds its cache damaged", func() error {
		if err := spoilAndReplay(ctx, in); err != nil {
			return verdict{err}
		}

		after, err := damagedCacheFiles(in)
		if err == nil && after == before {
			err = errors.New("no broker has counted a damaged file")
		}
		return err
	})
	if err != nil {
		return err
	}

	if err := kill(1)(in); err != nil {
		return err
	}
	return spoilCache(in, in.victim)
}

func damagedCacheFiles(in *injury) (sum float64, _ error) {
	for _, b := range in.members {
		n, err := in.Metric(b, "thermocline_cold_disk_damaged_total")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

func spoilAndReplay(ctx context.Context, in *injury) error {
	for _, b := range in.members {
		if err := spoilCache(in, b); err != nil {
			return err
		}
	}

	shown, err := readAll(ctx, in.World, events, nil)
	in.replays = append(in.replays, shown)
	return err
}

// spoilCache harms most of the files of a broker's cache, each in one way.
func spoilCache(in *injury, broker int) error {
	files, err := filepath.Glob(filepath.Join(in.DataDir(broker), "cache", "*.cold"))
	if err != nil {
		return err
	}
	in.say("the cache of broker %d, which has %d files, is spoiled", broker+1, len(files))

	for _, file := range files {
		var err error
		switch in.rng.IntN(5) {
		case 0:
			_, err = in.flip(file)
		case 1:
			err = os.Truncate(file, in.rng.Int64N(4096))
		case 2:
			err = os.Remove(file)
		case 3: // Sound batches of other offsets or partitions, as a disk returns them after a lost write.
			err = overwrite(file, files[in.rng.IntN(len(files))])
		}

		// A broker that runs removes some.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// overwrite gives a file the contents of another. It creates none.
func overwrite(name, other string) error {
	contents, err := os.ReadFile(other)
	if err != nil {
		return err
	}

	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(contents)
	return errors.Join(err, f.Close())
}

func verifyReplays(w *World, logs map[int32][]history.Entry) error {
	for _, shown := range w.replays {
		if err := history.CheckPolls(shown, logs); err != nil {
			return fmt.Errorf("a replay from damaged caches: %w", err)
		}
	}
	return nil
}
