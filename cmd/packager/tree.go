package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// file is a file's content, or a directory if its name ends with a slash.
type file struct {
	data  []byte
	mode  fs.FileMode // in Unix's bits
	owner int         // user and group
}

func plain(data []byte) file { return file{data: data, mode: 0o644} }

// gzipped compresses as Debian wants it: as well as can be, without name and time.
func gzipped(data []byte) file {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // a level that exists
	_, _ = w.Write(data)                                  // into memory
	_ = w.Close()
	return plain(b.Bytes())
}

// tree is files by their paths, without a leading slash.
type tree map[string]file

func (t tree) paths() []string { return slices.Sorted(maps.Keys(t)) }

func (t tree) with(more tree) tree {
	all := maps.Clone(t)
	maps.Copy(all, more)
	return all
}

// copy adds a file of this machine, or all in a directory. Their modes do not count.
func (t tree) copy(to, from string) error {
	return filepath.WalkDir(from, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		t[path.Join(to, filepath.ToSlash(strings.TrimPrefix(name, from)))] = plain(data)
		return err
	})
}

// directories lists those that the files lie in, each with a slash at its end.
func (t tree) directories() tree {
	dirs := tree{}
	for name := range t {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			dirs[dir+"/"] = file{mode: 0o755}
		}
	}
	return dirs
}

func (t tree) write(dir string) error {
	for name, f := range t {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, f.data, f.mode)); err != nil {
			return err
		}
	}
	return nil
}

func (t tree) tar(at time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range t.paths() {
		f := t[name]
		if err := w.WriteHeader(&tar.Header{Name: name, Size: int64(len(f.data)), Mode: int64(f.mode), Uid: f.owner, Gid: f.owner, ModTime: at}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}
