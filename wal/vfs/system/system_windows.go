package system

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"syscall"
	"time"
)

var errBroker = fmt.Errorf("brokers do not run on Windows, only the client commands do; use WSL: %w", errors.ErrUnsupported)

// TryLock fails, and so no broker takes a data directory.
func TryLock(*os.File) error { return errBroker }

// Space fails.
func Space(string) (total, free uint64, err error) { return 0, 0, errBroker }

// Owner tells that files have no such owner, and no mode.
func Owner(fs.FileInfo) (uid int, known bool) { return 0, false }

// Writable leaves it to the write.
func Writable(string) error { return nil }

// OpenFilesMax knows no limit.
func OpenFilesMax() uint64 { return math.MaxUint64 }

// Pause fails.
func Pause(*os.Process) error { return errBroker }

// Continue fails.
func Continue(*os.Process) error { return errBroker }

// WriteAt fails.
func WriteAt(*os.File, [][]byte, int64) error { return errBroker }

// SyncData makes a file's contents durable.
func SyncData(f *os.File) error { return f.Sync() }

// Created does not tell.
func Created(string) time.Time { return time.Time{} }

// FileSystem does not tell.
func FileSystem(string) string { return "" }

// Clock fails.
func Clock() (synchronized bool, within time.Duration, err error) {
	return false, 0, errors.ErrUnsupported
}

// Child has nothing to say of a process.
func Child(bool) *syscall.SysProcAttr { return nil }

// Changed knows only the modification time.
func Changed(info fs.FileInfo) time.Time { return info.ModTime() }
