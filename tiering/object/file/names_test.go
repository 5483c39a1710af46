package file

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"thermocline/tiering/object"
)

func TestAListingFollowsLinksAsAReadDoes(t *testing.T) {
	for _, moved := range []string{"c", "c/runs", "c/runs/1.o"} {
		dir, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "moved")
		store, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}

		err = errors.Join(
			store.Put(t.Context(), "c/runs/1", strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}),
			os.Rename(filepath.Join(dir, moved), elsewhere),
			os.Symlink(elsewhere, filepath.Join(dir, moved)),
		)
		if err != nil {
			t.Fatal(err)
		}

		var listed []object.Info
		err = store.List(t.Context(), "", "", func(i object.Info) bool {
			listed = append(listed, i)
			return true
		})
		if err != nil || len(listed) != 1 || listed[0].Key != "c/runs/1" || listed[0].Size != 1 {
			t.Errorf("%s is a link: expected c/runs/1 with one byte, found %v and %v", moved, listed, err)
		}
	}
}

func TestALinkToADiskThatIsAwayIsAnOutage(t *testing.T) {
	for _, moved := range []string{"c", "c/runs", "c/runs/1.o"} {
		ctx, dir, elsewhere := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "moved")
		store, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		put := func(key string) error {
			return store.Put(ctx, key, strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))})
		}
		list := func(prefix string) error { return store.List(ctx, prefix, "", func(object.Info) bool { return true }) }

		err = errors.Join(put("c/runs/1"), os.RemoveAll(filepath.Join(dir, moved)), os.Symlink(elsewhere, filepath.Join(dir, moved)))
		if err != nil {
			t.Fatal(err)
		}

		failures := map[string]error{"list": list("c/runs/"), "list all": list("")}
		_, failures["head"] = store.Head(ctx, "c/runs/1")
		_, failures["get"] = store.GetRange(ctx, "c/runs/1", 0, make([]byte, 1))
		if !strings.HasSuffix(moved, objectSuffix) {
			failed, _ := store.Delete(ctx, []string{"c/runs/1"})
			failures["delete"], failures["put"] = failed["c/runs/1"], put("c/runs/2")
		}
		for op, err := range failures {
			if !errors.Is(err, object.ErrUnavailable) {
				t.Errorf("%s is a link, %s: expected an outage, found %v", moved, op, err)
			}
		}

		if _, err := store.Head(ctx, "d/1"); !errors.Is(err, object.ErrNotFound) {
			t.Errorf("%s is a link: expected an object beside it to be missing, found %v", moved, err)
		}
		if err := errors.Join(put("d/1"), list("d/")); err != nil {
			t.Errorf("%s is a link: expected the folder beside it to work, found %v", moved, err)
		}
	}
}

func TestAListingFollowsNoLinkInACircle(t *testing.T) {
	for name, links := range map[string]map[string]string{
		"to the store":    {"latest": ".", "current": "."},
		"to its parent":   {"up": ".."},
		"from a folder":   {"c/runs/top": "../.."},
		"by another link": {"c/out": "../../beside", "../beside/back": "../store/c"},
	} {
		top := t.TempDir()
		dir := filepath.Join(top, "store")
		store, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}

		err = errors.Join(
			store.Put(t.Context(), "c/runs/1", strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}),
			os.Mkdir(filepath.Join(top, "beside"), folderMode),
		)
		for link, target := range links {
			err = errors.Join(err, os.Symlink(target, filepath.Join(dir, link)))
		}
		if err != nil {
			t.Fatal(err)
		}

		var keys []string
		err = store.List(t.Context(), "", "", func(i object.Info) bool {
			keys = append(keys, i.Key)
			return len(keys) < 2
		})
		if err != nil || len(keys) != 1 || keys[0] != "c/runs/1" {
			t.Errorf("a link %s: expected only c/runs/1, found %v and %v", name, keys, err)
		}
	}
}

// Neither rename nor link takes a file to another disk.
func TestAnUploadBeginsBehindTheLinkThatItsObjectIsBehind(t *testing.T) {
	for _, moved := range []string{"c", "c/runs"} {
		dir, elsewhere := t.TempDir(), t.TempDir()
		store, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}

		link, left, long := filepath.Join(dir, moved), filepath.Join(elsewhere, uploads, "put-left"), time.Now().Add(-2*staleAfter)
		err = errors.Join(
			os.MkdirAll(filepath.Dir(link), folderMode), os.Symlink(elsewhere, link),
			os.Mkdir(filepath.Dir(left), folderMode), os.WriteFile(left, nil, 0o600), os.Chtimes(left, long, long),
		)
		if err != nil {
			t.Fatal(err)
		}

		store.sync = func(f *os.File) error {
			if folder := filepath.Dir(f.Name()); filepath.Base(folder) == uploads && filepath.Dir(folder) != link {
				return syscall.EXDEV
			}
			return nil
		}
		for _, ifAbsent := range []bool{true, false} {
			o := object.PutOptions{CRC32C: object.CRC32C([]byte("x")), IfAbsent: ifAbsent}
			if err := store.Put(t.Context(), "c/runs/1/a", strings.NewReader("x"), o); err != nil {
				t.Errorf("%s is a link: %v", moved, err)
			}

			if _, err := os.Stat(left); err == nil {
				t.Errorf("%s is a link: expected what a crash has left there to be removed", moved)
			}
			if err := os.RemoveAll(filepath.Dir(left)); err != nil {
				t.Fatal(err)
			}
		}
	}
}
