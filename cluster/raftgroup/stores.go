package raftgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"

	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// groupLog stores a group's entries.
type groupLog interface {
	raft.LogStore
	// ContiguousFrom returns the index from which the log had no gap when it was opened.
	ContiguousFrom() (uint64, error)
	Stats() raftlog.Stats
	FileBytes() int64
}

// groupStores are a group's files.
type groupStores struct {
	log           groupLog
	stable        *raftlog.Bolt // term and vote; the same as log if the group has a log.bolt
	spaceNeeded   <-chan struct{}
	recycleWanted <-chan struct{} // signaled when a snapshot would let the WAL reuse a file; nil for a log.bolt
	corruptionErr func() error    // checked when spaceNeeded is signaled
	snapshots     *snapshot.Store
}

func (s *groupStores) close() error { return s.stable.Close() }

func openStores(env Environment, gid uint64, meta bool, log *slog.Logger) (*groupStores, error) {
	dir := env.Folder.Dir(gid)
	for _, fs := range slices.Compact([]vfs.FS{vfs.OS{}, env.files()}) {
		if err := createGroupDir(fs, env.Folder, dir); err != nil {
			return nil, err
		}
	}
	snaps, err := snapshot.Open(env.pacedFiles(background.Snapshots), filepath.Join(dir, snapshotsDir), snapshotsKept, log)
	if err != nil {
		return nil, err
	}
	snaps.ReceiveThrough(env.pacedFiles(background.Transfers))

	s := &groupStores{snapshots: snaps}
	if err := s.openLog(env, dir, gid, meta, log); err != nil {
		return nil, err
	}
	if err = s.check(); err == nil {
		err = s.finishWipe()
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// createGroupDir creates a group's directory durably, since losing the directory in a power cut would lose its
// votes and entries. Each directory on the path may be new, so all are synced.
func createGroupDir(fs vfs.FS, parent Folder, dir string) error {
	if err := fs.MkdirAll(dir); err != nil {
		return err
	}
	for _, d := range []string{dir, string(parent), filepath.Dir(string(parent))} {
		if err := fs.SyncDir(d); err != nil {
			return err
		}
	}
	return nil
}

// openLog opens the group's log in the configured kind of store. It rejects a group that has the other kind,
// because its entries would be missing.
func (s *groupStores) openLog(env Environment, dir string, gid uint64, meta bool, log *slog.Logger) error {
	o := raftlog.Options{Log: log, Fatal: env.Fatal, Stalls: env.Stalls, CacheBytes: env.CacheMax}
	if !meta && env.WAL == nil && env.Background != nil {
		o.OnWrite = env.Background.NoteLogWrite
	}

	if meta || env.WAL == nil {
		if exists(filepath.Join(dir, stableFile)) {
			return fmt.Errorf("%s: this group's log is in the shared log: start the node with raft.log_store = wal", dir)
		}
		b, err := raftlog.OpenBolt(filepath.Join(dir, LogFile), o)
		if err != nil {
			return err
		}
		s.log, s.stable, s.spaceNeeded = b, b, b.Pinned()
		s.corruptionErr = func() error { return nil } // it was verified when it was opened
		return nil
	}
	if exists(filepath.Join(dir, LogFile)) {
		return fmt.Errorf("%s: this group's log is in %s: start the node with raft.log_store = boltdb", dir, LogFile)
	}
	g, err := env.WAL.Group(gid)
	if err != nil && env.Folder.Has(gid) {
		return err
	}
	if err != nil { // the group is new, so the damage does not affect it
		if g, err = env.WAL.Drop(gid); err != nil {
			return err
		}
	}
	o.CacheBytes = -1
	b, err := raftlog.OpenBolt(filepath.Join(dir, stableFile), o)
	if err != nil {
		return err
	}
	s.log, s.stable, s.spaceNeeded, s.recycleWanted, s.corruptionErr = g, b, g.Pinned(), g.Aged(), g.CorruptionErr
	return nil
}

// check rejects stores that lack acknowledged entries. The log must start no later than just after the newest
// readable snapshot, and the two together must reach the index of every unreadable snapshot. A snapshot's
// state is verified when it is restored.
func (s *groupStores) check() error {
	_, base, err := s.snapshotBase()
	if err != nil {
		return err
	}
	first, err := s.log.ContiguousFrom()
	if err != nil {
		return err
	}
	if first > base+1 {
		return fmt.Errorf("entries before %d are missing, and no readable snapshot covers them: %w", first, ErrDamaged)
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	newest, err := s.snapshots.HighestIndex()
	if err != nil {
		return err
	}
	return checkEnd(max(last, base), newest)
}

// checkEnd rejects a replica whose last entry precedes its newest snapshot, which must then be unreadable.
func checkEnd(last, newest uint64) error {
	if last < newest {
		return fmt.Errorf("%w: a snapshot up to entry %d cannot be read, and the log ends at %d", ErrDamaged, newest, last)
	}
	return nil
}

// bootstrap writes a group's initial configuration into stores that have no entry yet.
//
// raft.BootstrapCluster stores the first term before that entry, and treats a stored term as proof that the
// group is bootstrapped. After a crash in between, the group would have no members and could never elect a
// leader. bootstrap therefore checks only whether the log is empty, and ignores the term. This is safe: every
// initial member starts with the same entry, so it is the first entry of any leader's log, and a stored term
// and vote are kept.
func (s *groupStores) bootstrap(members []string) error {
	if len(members) == 0 {
		return nil
	}
	last, err := s.log.LastIndex()
	if err != nil || last > 0 {
		return err
	}
	if list, err := s.snapshots.List(); err != nil || len(list) > 0 {
		return err
	}
	const first = 1
	term, err := s.stable.GetUint64(keyCurrentTerm)
	if errors.Is(err, raftlog.ErrDamaged) {
		return err
	}
	if term < first { // or no term is stored
		if err := s.stable.SetUint64(keyCurrentTerm, first); err != nil {
			return fmt.Errorf("store the first term: %w", err)
		}
	}
	var c raft.Configuration
	for _, id := range members {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	if err := s.log.StoreLog(&raft.Log{Index: first, Term: first, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}); err != nil {
		return fmt.Errorf("store the first members: %w", err)
	}
	return nil
}

// wipeLog empties a log that contradicts the newest snapshot at the snapshot's index. If the log's entry
// matches the snapshot, Raft repaired the log before it was stopped and may have acknowledged later entries,
// so the log is kept.
func (s *groupStores) wipeLog() error {
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	var entry raft.Log
	err = s.log.GetLog(list[0].Index, &entry)
	if err == nil && entry.Term == list[0].Term {
		return nil
	}
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	first, err := s.log.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	return s.log.DeleteRange(first, last)
}

// finishWipe empties a log that contradicts the newest snapshot, as after a crash between the installation of
// a leader's snapshot and wipeLog. Otherwise a disaster recovery would commit the log's entries on top of the
// snapshot.
//
// This is safe because the snapshot's last entry is committed. If the log has a different entry at that
// index, or an entry of an earlier term after it, then none of the log's later entries is committed. Raft may
// have compacted the log up to the index, so the next entry is checked too. A crash during the wipe leaves a
// log that is wiped again, or that the snapshot covers.
func (s *groupStores) finishWipe() error {
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	base := list[0]
	for _, index := range []uint64{base.Index, base.Index + 1} {
		var l raft.Log
		switch err := s.log.GetLog(index, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
		case err != nil:
			return err
		case l.Term < base.Term, index == base.Index && l.Term != base.Term:
			return s.wipeLog()
		}
	}
	return nil
}

// truncateLog deletes the entries from index from on.
func (s *groupStores) truncateLog(from uint64) error {
	last, err := s.log.LastIndex()
	if err != nil || last < from {
		return err
	}
	return s.log.DeleteRange(from, last)
}

// lastEntry returns the index and term of the newest entry in the log or a snapshot.
func (s *groupStores) lastEntry() (index, term uint64, err error) {
	index, err = s.log.LastIndex()
	if err != nil {
		return 0, 0, err
	}
	if index > 0 {
		var last raft.Log
		if err := s.log.GetLog(index, &last); err != nil {
			return 0, 0, err
		}
		term = last.Term
	}
	list, err := s.snapshots.List()
	if err == nil && len(list) > 0 && list[0].Index > index {
		index, term = list[0].Index, list[0].Term
	}
	return index, term, err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Folder is the directory that holds all groups of a node.
type Folder string

// Dir returns a group's directory.
func (f Folder) Dir(gid uint64) string { return filepath.Join(string(f), fmt.Sprintf("%08x", gid)) }

// Has reports whether there is state for a group, damaged or not.
func (f Folder) Has(gid uint64) bool {
	dir := f.Dir(gid)
	return exists(filepath.Join(dir, LogFile)) || exists(filepath.Join(dir, stableFile)) || exists(filepath.Join(dir, rebuildFile))
}

// A group's files. LogFile holds the entries, term and vote. stableFile holds only the term and vote, if the
// entries are in the node's WAL.
const (
	LogFile      = "log.bolt"
	stableFile   = "stable.bolt"
	snapshotsDir = "snapshots"
)

// snapshotsKept is the number of snapshots that a group keeps: the newest, and the previous one in case the
// newest is damaged.
const snapshotsKept = 2

// FindLogs returns the directory of a queue group with its own log, and of one with its entries in the WAL,
// if such exist. walGroups lists all groups of the second kind that this node has not left.
func (f Folder) FindLogs() (boltGroupDir, walGroupDir string, walGroups []uint64, err error) {
	entries, err := os.ReadDir(string(f))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", "", nil, err
	}
	for _, e := range entries {
		group := filepath.Join(string(f), e.Name())
		switch {
		case e.Name() == fmt.Sprintf("%08x", 0): // the metadata group
		case exists(filepath.Join(group, LogFile)):
			boltGroupDir = group
		case exists(filepath.Join(group, stableFile)):
			walGroupDir = group
			if gid, err := strconv.ParseUint(e.Name(), 16, 64); err == nil && !f.HasLeft(gid) {
				walGroups = append(walGroups, gid)
			}
		}
	}
	return boltGroupDir, walGroupDir, walGroups, nil
}
