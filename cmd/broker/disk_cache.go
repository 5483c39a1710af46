package broker

import (
	"log/slog"
	"time"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/index"
	"thermocline/wal/vfs"
)

const (
	// A short lease costs requests to the store, and a long one puts off the end of an erasure.
	cacheLeaseMin = 4 * time.Second
	cacheLeaseMax = 30 * time.Minute
	// cacheMarginMax bounds what the cache leaves free for snapshots, etcd and temporary files.
	cacheMarginMax = 4 << 30
	// By default the cache has one part in cacheVolumeShare of its volume, up to cacheDefaultMax.
	cacheVolumeShare = 10
	cacheDefaultMax  = 32 << 30
	// cacheHeadrooms is what a log needs to recover from a full volume, with its ballast.
	cacheHeadrooms = 4
)

// cacheLease is how long the cache on the disk may keep a segment that the store has deleted; 0 without a cache.
func cacheLease(c *config.Config) time.Duration {
	if c.ColdDiskBytes() == 0 {
		return 0
	}
	return min(max(c.DeleteDelay/2, cacheLeaseMin), cacheLeaseMax)
}

// diskCache describes the cache on the disk. If that is off, it removes what an earlier one has left.
func diskCache(b *Broker) index.DiskOptions {
	if b.cfg.ColdDiskDir() == "" {
		return index.DiskOptions{}
	}

	o := index.DiskOptions{FS: vfs.OS(b.cfg.ColdDiskDir()), Dir: ".", Bytes: b.cfg.ColdDiskBytes(), Lease: cacheLease(&b.cfg)}
	if o.Bytes == 0 {
		if err := index.DiscardDisk(o.FS, o.Dir); err != nil {
			b.log.Warn("removing the files of the cold cache, which is off, failed: erasure does not reach them", "dir", b.cfg.ColdDiskDir(), "error", err)
		}
		return o
	}

	volume, _, err := o.FS.Space(o.Dir)
	if err != nil {
		b.log.Warn("reading the size of the cold cache's volume failed: correct cold.disk.dir, and restart the broker", "dir", b.cfg.ColdDiskDir(), "error", err)
	}
	if o.Bytes == config.ColdDiskAutomatic {
		o.Bytes, o.RecentUploads = int64(max(min(volume/cacheVolumeShare, cacheDefaultMax), 1)), true
	}

	margin := int64(min(volume/10, cacheMarginMax)) + cacheHeadrooms*datadir.Headroom(volume)
	if !cacheBeside(&b.cfg, datadir.LogDir) {
		o.Reserve = func() int64 { return margin }
		return o
	}

	o.LogEnd = func() int64 { return int64(b.writer.End()) }
	o.Reserve = func() int64 {
		usage := b.writer.Usage()
		return margin + max(0, usage.Budget-usage.Disk)
	}
	return o
}

// cacheBeside tells whether the cache may share its volume with a folder of data.dir. Two volumes of the same
// size pass for one, which only makes the cache more careful.
func cacheBeside(c *config.Config, dir string) bool {
	if c.Role == config.Reader {
		return false
	}

	cacheVolume, _, cacheErr := vfs.OS(c.ColdDiskDir()).Space(".")
	dirVolume, _, dirErr := vfs.OS(c.DataDir).Space(dir)
	return cacheErr != nil || dirErr != nil || cacheVolume == dirVolume
}

// MakeRoomForLog empties the cache on the disk of a broker that is not running, if the log's volume
// is full. A cache that runs shrinks by itself, but a broker does not start without room.
func MakeRoomForLog(c *config.Config, log *slog.Logger) {
	makeRoomOn(vfs.OS(c.DataDir), c, log)
}

func makeRoomOn(dataDir vfs.FS, c *config.Config, log *slog.Logger) {
	// The log's directory may be a volume of its own.
	fullBesideCache := func(dir string) bool {
		volume, free, err := dataDir.Space(dir)
		return err == nil && free < uint64(cacheHeadrooms*datadir.Headroom(volume)) && cacheBeside(c, dir)
	}
	if !fullBesideCache(".") && !fullBesideCache(datadir.LogDir) {
		return
	}

	if err := index.DiscardDisk(vfs.OS(c.ColdDiskDir()), "."); err != nil {
		log.Warn("removing the files of the cold cache to make room for the log failed", "dir", c.ColdDiskDir(), "error", err)
	}
}
