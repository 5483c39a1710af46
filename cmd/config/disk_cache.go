package config

import (
	"path/filepath"

	"thermocline/metadata/settings"
)

// ColdDiskAutomatic is the default of cold.disk.bytes: a cache of recent uploads, sized from its volume.
const ColdDiskAutomatic = -1

// ColdDiskBytes is cold.disk.bytes; 0 if this broker has no cache on its disk.
func (c *Config) ColdDiskBytes() int64 {
	bytes := settings.NewValues(nil, nil, c.Others).Int("cold.disk.bytes")
	if bytes == ColdDiskAutomatic && c.Role == Reader { // It uploads nothing.
		return 0
	}
	return bytes
}

// ColdDiskDir is the directory of that cache. It is empty for a reader that has been given no directory at all.
func (c *Config) ColdDiskDir() string {
	dir := c.Get("cold.disk.dir")
	if dir == "" && c.DataDir != "" {
		return filepath.Join(c.DataDir, "cache")
	}
	return dir
}
