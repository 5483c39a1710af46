package datadir

import (
	"os"
	"path/filepath"

	"thermocline/wal/vfs"
)

// storeFile has the store.url, without secrets, at which the broker last found its cluster's store.
const storeFile = "store-url"

// TookPart tells whether a broker has served its cluster with this directory.
func TookPart(dir string) bool {
	_, id, err := readIdentity(dir)
	return dir != "" && err == nil && id.ClusterID != "" && id.Log
}

// TookPartOn is TookPart if the last store is known to have had this URL.
func TookPartOn(dir, url string) bool {
	noted, _ := os.ReadFile(filepath.Join(dir, storeFile)) // Without the file, the store is not known.
	return TookPart(dir) && string(noted) == url+"\n"
}

// StoreChanged tells whether url is another one than NoteStore was last given.
func StoreChanged(dir, url string) bool {
	noted, err := os.ReadFile(filepath.Join(dir, storeFile))
	return err == nil && string(noted) != url+"\n"
}

// NoteStore records the URL of a store that has proved to be the cluster's.
func NoteStore(dir, url string) error {
	if noted, _ := os.ReadFile(filepath.Join(dir, storeFile)); string(noted) == url+"\n" {
		return nil
	}
	return vfs.Replace(vfs.OS(dir), storeFile, []byte(url+"\n"))
}
