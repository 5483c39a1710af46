package broker

import (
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

	// Two volumes of the same size pass for one, which only makes the cache more careful.
	volume, _, err := o.FS.Space(o.Dir)
	if b.dir != nil {
		logVolume, _, logErr := b.dir.FS().Space(".")
		o.BesideLog = err != nil || logErr != nil || volume == logVolume || b.cfg.Get("cold.disk.dir") == ""
	}

	margin := int64(min(volume/10, cacheMarginMax)) + cacheHeadrooms*datadir.Headroom(volume)
	o.Reserve = func() int64 {
		if !o.BesideLog {
			return margin
		}
		usage := b.writer.Usage()
		return margin + max(0, usage.Budget-usage.Disk)
	}
	return o
}
