package config

import (
	"path/filepath"

	"thermocline/metadata/settings"
)

// ColdDiskBytes is cold.disk.bytes; 0 if this broker has no cache on its disk.
func (c *Config) ColdDiskBytes() int64 {
	return settings.NewValues(nil, nil, c.Others).Int("cold.disk.bytes")
}

// ColdDiskDir is the directory of that cache. It is empty for a reader that has been given no directory at all.
func (c *Config) ColdDiskDir() string {
	dir := c.Get("cold.disk.dir")
	if dir == "" && c.DataDir != "" {
		return filepath.Join(c.DataDir, "cache")
	}
	return dir
}
