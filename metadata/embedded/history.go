package embedded

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"

	"thermocline/wal/vfs"
)

// step is how far a directory has come (doc.go draws the cases).
type step string

const (
	// founding: it makes a new cluster, which nobody else is a voter of yet.
	founding step = "founding"
	// joining: the others have taken it in as a learner, which has no vote.
	joining step = "joining"
	// voting: it may have voted, and counts in majorities.
	voting step = "voting"
)

const (
	// noteFile says what the directory is, beside what etcd keeps in dataDir.
	noteFile    = "member.json"
	noteVersion = 1
	// dataDir is etcd's own; discarded is what is left of one that is of no use.
	dataDir   = "member"
	discarded = "member.discarded"
)

// memory is what a member's directory knows of its past: it is read before
// anything else is done, and written, durably, before each step that the other
// members take notice of.
type memory struct {
	Version int  `json:"version"`
	Step    step `json:"step,omitempty"`
	// Voted: the directory has had a vote at some time. No new cluster is founded
	// with it, also when its log is lost.
	Voted bool `json:"voted,omitempty"`
	// Member and Cluster are etcd's ids in hexadecimal, once they are known.
	Member  string `json:"member,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// Scheme is that of the members' URLs in the database; empty is http.
	Scheme string `json:"scheme,omitempty"`

	dir string
	// log: there is a log that names members, so that etcd can go on from it.
	log bool
}

// recall reads what the directory knows, and clears away what a start that was
// cut short has left.
func recall(dir string) (*memory, error) {
	m := &memory{Version: noteVersion, dir: dir}
	path := filepath.Join(dir, noteFile)
	raw, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("etcd: %w", err)
	}
	if err == nil {
		if err := json.Unmarshal(raw, m); err != nil {
			return nil, fmt.Errorf("etcd: %s is damaged: %w", path, err)
		}
		if m.Version != noteVersion {
			return nil, fmt.Errorf("etcd: %s has version %d, this binary knows %d", path, m.Version, noteVersion)
		}
	}
	if err := os.RemoveAll(filepath.Join(dir, discarded)); err != nil {
		return nil, fmt.Errorf("etcd: %w", err)
	}
	if m.log = m.hasLog(); m.log && m.Step == "" {
		m.Step, m.Voted = voting, true // made before there was a note
	}
	return m, nil
}

// hasLog tells whether there is a log to go on from. etcd makes an empty one
// first, and writes the entries that name the members with its first save: a
// member that was killed in between has told nobody anything.
func (m *memory) hasLog() bool {
	dir := filepath.Join(m.dir, dataDir, "wal")
	if !wal.Exist(dir) {
		return false
	}
	if m.Step == voting {
		return true
	}
	state, err := wal.Verify(zap.NewNop(), dir, &walpb.Snapshot{})
	// A log that does not begin at the beginning, or is damaged, has been in use.
	return err != nil || state.GetCommit() > 0
}

// blank: nobody can have relied on this directory.
func (m *memory) blank() bool { return !m.log && !m.Voted }

// note writes the step durably.
func (m *memory) note(s step) error {
	m.Step, m.Voted = s, m.Voted || s == voting
	raw, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return vfs.Replace(vfs.OS(m.dir), noteFile, append(raw, '\n'))
}

// forget removes etcd's data, all at once: after a crash there is all of it or
// nothing.
func (m *memory) forget() error {
	gone := filepath.Join(m.dir, discarded)
	if err := os.RemoveAll(gone); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(m.dir, dataDir), gone); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := vfs.OS(m.dir).SyncDir("."); err != nil {
		return err
	}
	m.log, m.Member, m.Cluster = false, "", ""
	return os.RemoveAll(gone)
}
