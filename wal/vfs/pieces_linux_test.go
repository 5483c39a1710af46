package vfs

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// Only a single aligned buffer is written without a copy, and it stays the caller's.
func TestWritesOfAnyLayoutArrive(t *testing.T) {
	buf := make(gathers).get()[:4*directBlock]
	_, _ = rand.NewChaCha8([32]byte{1}).Read(buf)
	for name, pieces := range map[string][][]byte{
		"aligned":                         {buf},
		"not aligned":                     {buf[1:][:directBlock]},
		"only the first piece is aligned": {buf[:directBlock], buf[2*directBlock+1:][:directBlock]},
	} {
		t.Run(name, func(t *testing.T) {
			f := must(OS(t.TempDir()).Create("log"))(t).(*osFile)
			defer func() { ok(t, f.Close()) }()
			want, half := bytes.Join(pieces, nil), make([]byte, directBlock/2)
			must(f.WriteAtv([][]byte{half, half}, 0))(t)
			refused := f.direct.refused // by the file system of the temporary directory
			if must(f.WriteAtv(pieces, 0))(t); content(t, f)[:len(want)] != string(want) {
				t.Error("the file is not what was written")
			}
			if f.direct.refused != refused {
				t.Error("the write has turned direct writes off")
			}
			for range gathersKept {
				must(f.WriteAtv([][]byte{half, half}, 0))(t)
			}
			if !bytes.Equal(bytes.Join(pieces, nil), want) {
				t.Error("a later write has changed the caller's buffer")
			}
		})
	}
}
