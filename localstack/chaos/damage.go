package chaos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"thermocline/localstack/processes"
)

// What happens to the files of a data directory.

const logFiles, snapshots = "wal-*", "*.snap"

func (in *injury) empty() error {
	if err := kill(1)(in); err != nil {
		return err
	}
	in.say("its data directory is lost")
	return os.RemoveAll(in.DataDir(in.victim))
}

// files lists some of a broker's log. In a cluster that has grown it may have no replica, and none.
func (in *injury) files(broker int, pattern string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(in.DataDir(broker), "wal", pattern))
	if len(files) == 0 && len(in.members) == founders {
		return nil, fmt.Errorf("the log of broker %d has no %s", broker+1, pattern)
	}
	return files, err
}

// deleteFile takes any one file of the log from a broker that is down.
func (in *injury) deleteFile() error {
	if err := kill(1)(in); err != nil {
		return err
	}
	files, err := in.files(in.victim, "*")
	if len(files) == 0 {
		return err
	}
	file := files[in.rng.IntN(len(files))]
	in.say("its %s is deleted", filepath.Base(file))
	return os.RemoveAll(file)
}

// rot flips a bit in each such file of n brokers that are down: they read all when they start.
func rot(n int, pattern string) func(*injury) error {
	return func(in *injury) error {
		err := kill(n)(in)
		for _, b := range in.order[:min(n, len(in.order))] {
			err = errors.Join(err, in.flipEach(b, pattern))
		}
		return err
	}
}

// rotRunning leaves the damage to the scrubber, to a reader, or to the next fault.
func (in *injury) rotRunning() error {
	return errors.Join(in.flipEach(in.victim, logFiles), in.flipEach(in.victim, snapshots))
}

func (in *injury) flipEach(broker int, pattern string) error {
	files, err := in.files(broker, pattern)
	var places []string
	for _, file := range files {
		if at, failed := in.flip(file); !errors.Is(failed, fs.ErrNotExist) { // a broker that runs removes some
			places, err = append(places, fmt.Sprint(filepath.Base(file), "@", at)), errors.Join(err, failed)
		}
	}
	in.say("bits are flipped on broker %d: %v", broker+1, places)
	return err
}

// flip changes a bit of a byte that is not 0: most of a quiet log is padding. It tells
// where, or -1 of a file that holds nothing yet.
func (in *injury) flip(name string) (at int64, err error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return -1, err
	}
	defer f.Close()
	info, err := f.Stat()
	for try := 0; try < 1000 && err == nil && info.Size() > 0; try++ {
		at, b := in.rng.Int64N(info.Size()), []byte{0}
		if _, _ = f.ReadAt(b, at); b[0] != 0 {
			_, err = f.WriteAt([]byte{b[0] ^ 1<<in.rng.IntN(8)}, at)
			return at, err
		}
	}
	return -1, err
}

// swapDirectories starts two brokers each on the other's directory. Both must refuse it.
func (in *injury) swapDirectories() error {
	if err := kill(2)(in); err != nil {
		return err
	}
	in.say("each is started on the other's data directory")
	for i, b := range in.order[:2] {
		p, err := in.Mistaken(processes.BrokerName(b), b, map[string]string{"data.dir": in.DataDir(in.order[1-i])})
		if err != nil {
			return err
		}
		select {
		case <-p.Done():
		case <-time.After(patience):
			return errors.Join(fmt.Errorf("broker %d has not refused the directory", b+1), p.Kill())
		}
	}
	return nil
}

// destroyTwo takes two of three brokers with their disks, and does as docs/recovery.md says.
func (in *injury) destroyTwo() error {
	if len(in.members) > founders {
		in.say("the cluster has more than three brokers")
		return nil
	}
	ctx, cancel := context.WithTimeout(in.ctx, patience)
	defer cancel()
	left := in.order[2]
	if err := errors.Join(kill(2)(in), in.Brokers[left].Kill()); err != nil {
		return err
	}
	said, err := in.AsBroker(ctx, left, "shard", "recover")
	switch {
	case err != nil && (strings.Contains(said, "was not in its in-sync set") || strings.Contains(said, "not proven: complete until")): // as on a machine that stalls
		in.say("broker %d has just left an in-sync set: the two keep their disks", left+1)
		return in.RestartBroker(left)
	case err != nil || !strings.Contains(said, "yes, proven"):
		return errors.Join(fmt.Errorf("shard recover on broker %d:\n%s", left+1, said), err, in.RestartBroker(left))
	}
	in.say("their disks are lost, and broker %d is recovered", left+1)
	err = errors.Join(os.RemoveAll(in.DataDir(in.order[0])), os.RemoveAll(in.DataDir(in.order[1])), in.RestartBroker(left))
	if err != nil {
		return err
	}
	return in.pages.awaitReady(ctx, left)
}
