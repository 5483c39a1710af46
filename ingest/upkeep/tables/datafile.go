package tables

import (
	"context"
	"errors"
	"io"
	"os"

	"thermocline/tiering/iceberg"
)

// dataFile is a Parquet file while it is written to the local disk.
type dataFile struct {
	*iceberg.Writer
	temp *os.File
	size int64
}

func (c *change) newDataFile(ctx context.Context, schema iceberg.Schema) (*dataFile, error) {
	temp, err := c.tempFile()
	if err != nil {
		return nil, err
	}

	f := &dataFile{temp: temp}
	f.Writer = iceberg.NewWriter(counter{temp, &f.size}, schema, func(n int) error { return c.pace(ctx, n) })
	return f, nil
}

type counter struct {
	io.Writer
	n *int64
}

func (c counter) Write(p []byte) (int, error) {
	*c.n += int64(len(p))
	return c.Writer.Write(p)
}

// discard frees the disk. It may be called again, and on nil.
func (f *dataFile) discard() {
	if f != nil {
		_ = f.temp.Close() // The file has no name, so nothing is left.
	}
}

// upload ends a file, and appends it to files unless it has no rows.
func (c *change) upload(ctx context.Context, f *dataFile, files []iceberg.File) ([]iceberg.File, error) {
	if f == nil {
		return files, nil
	}
	defer f.discard()

	file, err := f.Close()
	if err != nil || file.Rows == 0 {
		return files, err
	}
	file.Object, err = c.put(ctx, "data", ".parquet", io.NewSectionReader(f.temp, 0, f.size))
	return append(files, file), err
}

// rewrite returns a file with the rows that stay of some files of one schema, or none if no row does.
// A nil keep keeps all.
func (c *change) rewrite(ctx context.Context, sources []iceberg.File, keep func(iceberg.RowKey) bool) ([]iceberg.File, error) {
	schema, err := c.schemaOf(sources[0])
	if err != nil {
		return nil, err
	}
	f, err := c.newDataFile(ctx, schema)
	if err != nil {
		return nil, err
	}
	defer f.discard()

	for _, source := range sources {
		err := c.download(ctx, source, func(content io.ReaderAt) error {
			return f.CopyRows(content, source.Size, iceberg.CopyOptions{Keep: keep, Typed: c.typed})
		})
		if err != nil {
			return nil, err
		}
	}
	return c.upload(ctx, f, nil)
}

// readKeys calls fn for each row of a file.
func (c *change) readKeys(ctx context.Context, f iceberg.File, fn func(iceberg.RowKey)) error {
	schema, err := c.schemaOf(f)
	if err != nil {
		return err
	}
	return c.download(ctx, f, func(content io.ReaderAt) error { return iceberg.ReadKeys(content, f.Size, schema, fn) })
}

func (c *change) schemaOf(f iceberg.File) (iceberg.Schema, error) {
	schema, err := c.table.RewriteSchema(f)
	if err != nil {
		return schema, damaged(c.prefix+f.Name, err)
	}
	return schema, nil
}

// download copies a file to the local disk, checks it, and lends it to use.
func (c *change) download(ctx context.Context, f iceberg.File, use func(io.ReaderAt) error) error {
	temp, err := c.tempFile()
	if err != nil {
		return err
	}

	err = c.read(ctx, c.prefix, f.Object, func(p []byte) error {
		_, err := temp.Write(p)
		return errors.Join(err, c.pace(ctx, len(p)))
	})
	if err == nil {
		err = use(temp)
	}
	return errors.Join(err, temp.Close())
}
