package s3

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/versity/versitygw/s3api/middlewares"
	"github.com/versity/versitygw/s3response"
)

// A deletion removes the folders that it leaves empty. If an upload is making the same folders at that
// moment, the library refuses the upload with a 409. So deletions hold durable.folders alone, and
// uploads share it while they make their folders and link their file.

// DeleteObject implements the library's backend.
func (d *durable) DeleteObject(ctx context.Context, in *s3.DeleteObjectInput) (*s3.DeleteObjectOutput, error) {
	d.folders.Lock()
	defer d.folders.Unlock()

	return d.Posix.DeleteObject(ctx, in)
}

// DeleteObjects implements the library's backend.
func (d *durable) DeleteObjects(ctx context.Context, in *s3.DeleteObjectsInput) (s3response.DeleteResult, error) {
	d.folders.Lock()
	defer d.folders.Unlock()

	return d.Posix.DeleteObjects(ctx, in)
}

// CopyObject implements the library's backend.
func (d *durable) CopyObject(ctx context.Context, in s3response.CopyObjectInput) (s3response.CopyObjectOutput, error) {
	d.folders.RLock()
	defer d.folders.RUnlock()

	return d.Posix.CopyObject(ctx, in)
}

// folderLock is one upload's share of durable.folders. The upload does not hold it while it waits for
// its client or for a sync, since a deletion that waits for it would hold up all other uploads.
type folderLock struct {
	folders *sync.RWMutex
	held    bool
}

func (l *folderLock) lock() {
	if !l.held {
		l.folders.RLock()
		l.held = true
	}
}

func (l *folderLock) unlock() {
	if l.held {
		l.folders.RUnlock()
		l.held = false
	}
}

// lockingBody takes the lock at the end of an upload's body: the library makes the folders next.
type lockingBody struct {
	body    io.Reader
	folders *folderLock
}

func (b lockingBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if errors.Is(err, io.EOF) {
		b.folders.lock()
	}

	return n, err
}

// Algorithm implements middlewares.ChecksumReader, by which the library finds a trailing checksum.
func (b lockingBody) Algorithm() string {
	if trailer, ok := b.body.(middlewares.ChecksumReader); ok {
		return trailer.Algorithm()
	}

	return ""
}

// Checksum implements middlewares.ChecksumReader.
func (b lockingBody) Checksum() string {
	if trailer, ok := b.body.(middlewares.ChecksumReader); ok {
		return trailer.Checksum()
	}

	return ""
}
