package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"thermocline/wal/vfs/system"
)

// secretBytesMax bounds a file with a secret: a key with its chain takes some 10 KiB.
const secretBytesMax = 1 << 20

// ErrExposed: a file with a secret is open to others than its owner.
var ErrExposed = errors.New("others have access to it")

// ReadSecret returns the content of a file of the operating system that holds a key or a
// password, of 1 MiB at most. One that others can read or write is refused with ErrExposed.
// A file of root's may be read by its group: so services and containers get their secrets.
func ReadSecret(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat() // of what was opened, wherever links lead
	if err != nil {
		return nil, err
	}
	owner, known := system.Owner(info)
	if known && !info.IsDir() && exposed(info.Mode(), owner == 0) {
		return nil, fmt.Errorf("%s holds a secret, and %w (mode %04o): run chmod 600 %[1]s", path, ErrExposed, info.Mode().Perm())
	}
	secret, err := io.ReadAll(io.LimitReader(f, secretBytesMax+1))
	if len(secret) > secretBytesMax {
		return nil, fmt.Errorf("%s: expected a secret of at most %d bytes, found more", path, secretBytesMax)
	}
	return secret, err
}

func exposed(mode fs.FileMode, ofRoot bool) bool {
	if ofRoot {
		mode &^= 0o040
	}
	return mode&0o066 != 0
}
