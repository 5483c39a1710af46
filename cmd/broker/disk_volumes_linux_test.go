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

// twoVolumes configures a broker whose log has a volume of its own. The cache is below a folder of data.dir.
func twoVolumes(t *testing.T, cacheBelow string) config.Config {
	t.Helper()
	logDir, err := os.MkdirTemp("/dev/shm", "broker")
	if err != nil {
		t.Skipf("there is no second volume: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(logDir) })

	dataDir := t.TempDir()
	dataVolume, _, dataErr := vfs.OS(dataDir).Space(".")
	logVolume, _, logErr := vfs.OS(logDir).Space(".")
	if err := errors.Join(dataErr, logErr, os.Symlink(logDir, filepath.Join(dataDir, datadir.LogDir))); err != nil {
		t.Fatal(err)
	}
	if dataVolume == logVolume {
		t.Skip("volumes of the same size pass for one")
	}

	return brokerConfig(t, 1, 1, "data.dir", dataDir, "cold.disk.dir", filepath.Join(dataDir, cacheBelow, "cache"), "cold.disk.bytes", "-1")
}

func TestTheCacheYieldsOnlyToALogOnItsVolume(t *testing.T) {
	for cacheBelow, yields := range map[string]bool{".": false, datadir.LogDir: true} {
		o := diskCache(&Broker{cfg: twoVolumes(t, cacheBelow)})
		if found := o.LogEnd != nil; found != yields {
			t.Errorf("a cache below %q: expected it to yield: %v, found %v", cacheBelow, yields, found)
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
		cacheBelow, full string
		emptied          bool
	}{
		{".", ".", true},
		{".", datadir.LogDir, false},
		{datadir.LogDir, ".", false},
		{datadir.LogDir, datadir.LogDir, true},
	} {
		cfg := twoVolumes(t, c.cacheBelow)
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
