package s3

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// sendfileBytes is the smallest range for which a second look-up costs less than the copies.
const sendfileBytes = 256 << 10

// GetObject implements the library's backend. The library sends a whole object by sendfile(2), and copies
// a range twice. So a large range is cut from the file of the whole object, unless that was just replaced.
func (d *durable) GetObject(ctx context.Context, in *s3.GetObjectInput) (*s3.GetObjectOutput, error) {
	out, err := d.Posix.GetObject(ctx, in)
	if err != nil || out.Body == nil || aws.ToInt64(out.ContentLength) < sendfileBytes || aws.ToString(out.ETag) == "" {
		return out, err
	}

	var from int64
	if _, err := fmt.Sscanf(aws.ToString(out.ContentRange), "bytes %d-", &from); err != nil {
		return out, nil
	}

	all := *in
	all.Range = aws.String("")
	all.PartNumber = nil
	whole, err := d.Posix.GetObject(ctx, &all)
	if err != nil || whole.Body == nil {
		return out, nil
	}

	unused := whole.Body
	if f, ok := whole.Body.(*os.File); ok && sameObject(out, whole) {
		if _, err := f.Seek(from, io.SeekStart); err == nil {
			unused, out.Body = out.Body, fileRange{&io.LimitedReader{R: f, N: *out.ContentLength}, f}
		}
	}
	_ = unused.Close() // It was not read.
	return out, nil
}

// sameObject also compares the times, since the library reads the ETag before it opens the file.
func sameObject(a, b *s3.GetObjectOutput) bool {
	return aws.ToString(a.ETag) == aws.ToString(b.ETag) && aws.ToTime(a.LastModified).Equal(aws.ToTime(b.LastModified))
}

// fileRange is a part of a file, in the form that package net knows sendfile for.
type fileRange struct {
	*io.LimitedReader
	io.Closer
}

// WriteTo implements io.WriterTo. The server's buffer passes a reader on to the socket once it is empty.
func (r fileRange) WriteTo(w io.Writer) (int64, error) {
	if buffer, ok := w.(*bufio.Writer); ok {
		if err := buffer.Flush(); err != nil {
			return 0, err
		}
	}
	return io.Copy(w, r.LimitedReader)
}
