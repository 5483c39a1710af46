package broker

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/wal/vfs"
)

// withLogApart configures a broker with the default cache. Its log may be on /proc, a second volume that every Linux has.
func withLogApart(t *testing.T, apart bool) config.Config {
	t.Helper()
	dataDir := t.TempDir()

	if apart {
		if err := os.Symlink("/proc", filepath.Join(dataDir, datadir.LogDir)); err != nil {
			t.Fatal(err)
		}
	}
	return brokerConfig(t, 1, 1, "data.dir", dataDir, "cold.disk.bytes", "-1")
}

func TestTheCacheYieldsOnlyToALogOnItsVolume(t *testing.T) {
	for _, apart := range []bool{false, true} {
		o := diskCache(&Broker{cfg: withLogApart(t, apart)})
		if yields := o.LogEnd != nil; yields == apart {
			t.Errorf("with the log apart (%v): expected the cache to yield: %v, found %v", apart, !apart, yields)
		}
	}
}

// fullAt has room everywhere but in one folder.
type fullAt struct {
	vfs.FS
	dir string
}

func (f fullAt) Space(dir string) (total, free uint64, err error) {
	if dir == f.dir {
		return 1 << 30, 0, nil
	}
	return 1 << 30, 1 << 30, nil
}

func TestTheCacheIsEmptiedOnlyIfItsOwnVolumeIsFull(t *testing.T) {
	for _, c := range []struct {
		full           string
		apart, emptied bool
	}{
		{full: ".", apart: true, emptied: true},
		{full: datadir.LogDir, apart: true},
		{full: datadir.LogDir, emptied: true},
	} {
		cfg := withLogApart(t, c.apart)
		file := filepath.Join(cfg.ColdDiskDir(), "a.cold")
		if err := errors.Join(os.Mkdir(cfg.ColdDiskDir(), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		makeRoomOn(fullAt{dir: c.full}, &cfg, slog.New(slog.DiscardHandler))

		if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) != c.emptied {
			t.Errorf("expected %+v, found the error %v for the cache's file", c, err)
		}
	}
}
