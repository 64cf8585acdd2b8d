package snapshot

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

const (
	tmpSuffix     = ".tmp"     // unfinished, or being removed
	damagedSuffix = ".damaged" // quarantined after a checksum failure

	stateFile = "state.bin"
	metaFile  = "meta.json"
	// metaBytesMax limits the size of meta.json.
	metaBytesMax = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged means that a snapshot is corrupt.
var ErrDamaged = errors.New("snapshot is damaged")

// Store is a directory of snapshots. It is safe for concurrent use.
type Store struct {
	fs     vfs.FS
	dir    string
	retain int
	log    *slog.Logger

	incomingFS vfs.FS // see ReceiveThrough

	mu              sync.Mutex // also serializes renaming and removing snapshots
	pins            map[string]pin
	check           FileCheck // for incoming files; may be nil
	verifier        Verifier
	receiving       bool             // a Receiver is open
	offeredSnapshot *offeredSnapshot // the transfer that Raft is about to install, or nil
	unrestoredID    string           // ID of a peer's snapshot that is not restored yet, or ""

	quarantinedCh chan struct{} // cap 1
}

// pin keeps a snapshot from being removed while it is read.
type pin struct {
	readers int
	expired bool // remove it when the last reader closes
}

// Quarantined is signaled when a corrupt snapshot has been quarantined.
func (s *Store) Quarantined() <-chan struct{} { return s.quarantinedCh }

// Open opens or creates the store in dir, and removes unfinished snapshots. The store keeps the newest retain
// snapshots.
func Open(fs vfs.FS, dir string, retain int, log *slog.Logger) (*Store, error) {
	if retain < 1 {
		return nil, fmt.Errorf("keep %d snapshots: must be at least 1", retain)
	}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	if err := fs.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	s := &Store{fs: fs, incomingFS: fs, dir: dir, retain: retain, log: log, pins: map[string]pin{}, quarantinedCh: make(chan struct{}, 1)}
	if err := s.cleanIncoming(); err != nil {
		return nil, fmt.Errorf("remove a partially received snapshot: %w", err)
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, tmpSuffix) })
	if len(names) > 0 { // the rename to ".tmp" may not be durable yet; see discard
		if err := fs.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("open snapshots: %w", err)
		}
	}
	for _, name := range names {
		if err := fs.Remove(filepath.Join(dir, name)); err != nil {
			return nil, fmt.Errorf("remove unfinished snapshot: %w", err)
		}
	}
	return s, nil
}

// HighestIndex returns the highest index of any snapshot, including corrupt ones, from their names. All
// entries up to it were committed, even if they have been lost.
func (s *Store) HighestIndex() (index uint64, err error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return 0, fmt.Errorf("list snapshots: %w", err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, tmpSuffix) {
			index = max(index, parseIndex(name))
		}
	}
	return index, nil
}

// parseIndex parses the index from a snapshot's name. It returns 0 for a malformed name.
func parseIndex(name string) uint64 {
	var term, index uint64
	if _, err := fmt.Sscanf(name, "%016x-%016x-", &term, &index); err != nil {
		return 0
	}
	return index
}

// Create implements raft.SnapshotStore.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("create snapshot: version %d is not supported", version)
	}
	id := idPrefix(term, index) + strings.ToLower(rand.Text()[:8])
	tmp := filepath.Join(s.dir, id+tmpSuffix)
	if err := s.fs.MkdirAll(tmp); err != nil {
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	f, err := s.fs.Create(filepath.Join(tmp, stateFile))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create snapshot: %w", err), s.fs.Remove(tmp))
	}
	return &Sink{
		store: s, tmpDir: tmp, file: f, out: vfs.FlushingWriter{File: f}, block: make([]byte, blockHeader),
		meta: raft.SnapshotMeta{
			Version: version, ID: id, Index: index, Term: term,
			Configuration: c, ConfigurationIndex: configurationIndex,
		},
	}, nil
}

func idPrefix(term, index uint64) string { return fmt.Sprintf("%016x-%016x-", term, index) }

// nextGeneration returns the generation of a new snapshot of an entry.
func (s *Store) nextGeneration(term, index uint64) (next uint64, err error) {
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		if !strings.HasPrefix(name, idPrefix(term, index)) || strings.HasSuffix(name, tmpSuffix) {
			continue
		}
		d, err := s.readMeta(name)
		if err == nil { // List skips an unreadable snapshot
			next = max(next, d.Generation+1)
		}
	}
	return next, err
}

// List returns the snapshots, newest first. It logs and skips those with unreadable metadata.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var list []*raft.SnapshotMeta
	generations := map[string]uint64{}
	for _, name := range names {
		if strings.HasSuffix(name, tmpSuffix) || strings.HasSuffix(name, damagedSuffix) {
			continue
		}
		d, err := s.readMeta(name)
		if err != nil {
			s.log.Error("skipping an unreadable snapshot", "snapshot", name, "err", err)
			continue
		}
		list = append(list, &d.SnapshotMeta)
		generations[d.ID] = d.Generation
	}
	slices.SortFunc(list, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(generations[b.ID], generations[a.ID]), cmp.Compare(b.ID, a.ID))
	})
	return list, nil
}

// Open implements raft.SnapshotStore. The reader is a *Reader, and returns only the state, verifying each
// block as it is read.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	r, err := s.LocalOpen(id)
	if err != nil {
		return nil, nil, err
	}
	meta := r.Meta()
	return &meta, r, nil
}

// LocalOpen is like Open, but returns the concrete Reader. The snapshot is pinned until the Reader is closed.
func (s *Store) LocalOpen(id string) (*Reader, error) {
	s.mu.Lock()
	p := s.pins[id] // pin before reading, so that reap cannot intervene
	p.readers++
	s.pins[id] = p
	s.mu.Unlock()
	r, err := s.open(id)
	if err != nil {
		s.unpin(id)
		return nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	return r, nil
}

func (s *Store) open(id string) (*Reader, error) {
	meta, err := s.readMeta(id)
	if err != nil {
		return nil, err
	}
	f, err := s.fs.Open(filepath.Join(s.dir, id, stateFile))
	if err != nil {
		return nil, err
	}
	return &Reader{store: s, meta: *meta, file: f}, nil
}

// unpin releases one Reader's pin, and removes the snapshot if it has expired.
func (s *Store) unpin(id string) {
	s.mu.Lock()
	p := s.pins[id]
	p.readers--
	if s.pins[id] = p; p.readers == 0 {
		delete(s.pins, id)
	}
	s.mu.Unlock()
	if p.readers == 0 && p.expired {
		s.reapOrWarn()
	}
}

// Files returns a snapshot's linked files, in link order.
func (s *Store) Files(id string) ([]File, error) {
	d, err := s.readMeta(id)
	if err != nil {
		return nil, fmt.Errorf("files of snapshot %s: %w", id, err)
	}
	return d.Files, nil
}

func (s *Store) readMeta(id string) (*metadata, error) {
	f, err := s.fs.Open(filepath.Join(s.dir, id, metaFile))
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, metaBytesMax))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	var sum uint32
	if len(b) < 9 {
		return nil, fmt.Errorf("%w: description has %d bytes", ErrDamaged, len(b))
	}
	if _, err := fmt.Sscanf(string(b[:8]), "%08x", &sum); err != nil || crc32.Checksum(b[9:], castagnoli) != sum {
		return nil, fmt.Errorf("%w: description", ErrDamaged)
	}
	var d metadata
	if err := json.Unmarshal(b[9:], &d); err != nil {
		return nil, fmt.Errorf("%w: description: %w", ErrDamaged, err)
	}
	for _, f := range d.Files {
		if !f.valid() {
			return nil, fmt.Errorf("%w: description of file %q", ErrDamaged, f.Name)
		}
	}
	return &d, nil
}

func (s *Store) writeMeta(dir string, d metadata) error {
	b, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if len(b)+9 > metaBytesMax {
		return fmt.Errorf("its description has %d bytes, %d are the most", len(b)+9, metaBytesMax)
	}
	f, err := s.fs.Create(filepath.Join(dir, metaFile))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%08x\n%s", crc32.Checksum(b, castagnoli), b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (s *Store) reapOrWarn() {
	if err := s.reap(); err != nil {
		s.log.Warn("failed to delete old snapshots", "err", err)
	}
}

// reap removes all but the newest retain snapshots. A pinned one is removed when it is closed. The next Open
// cleans up after a failed removal.
func (s *Store) reap() error { return s.reapBeyond(s.retain) }

// Trim removes all snapshots but the newest.
func (s *Store) Trim() error { return s.reapBeyond(1) }

// LinkedBytes returns the total size of the linked files, counting shared files once.
func (s *Store) LinkedBytes() (bytes int64, err error) { return s.LinkedBytesExcept(nil) }

// LinkedBytesExcept is like LinkedBytes, but leaves out the files with the given IDs.
func (s *Store) LinkedBytesExcept(ids map[string]bool) (bytes int64, err error) {
	list, err := s.List()
	if err != nil {
		return 0, err
	}
	longest := map[string]int64{}
	for _, m := range list {
		files, err := s.Files(m.ID)
		if err != nil {
			return 0, err
		}
		for _, f := range files {
			longest[f.ID] = max(longest[f.ID], f.Bytes)
		}
	}
	for id, n := range longest {
		if !ids[id] {
			bytes += n
		}
	}
	return bytes, nil
}

func (s *Store) reapBeyond(retain int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, err := s.List()
	if err != nil {
		return err
	}
	if s.unrestoredID != "" {
		retain = max(retain, 2) // the log still continues from the previous snapshot
	}
	var expired []string
	for _, old := range list[min(retain, len(list)):] {
		if p, pinned := s.pins[old.ID]; pinned {
			p.expired = true
			s.pins[old.ID] = p
			continue
		}
		expired = append(expired, old.ID)
	}
	if err := s.discard(expired); err != nil {
		return fmt.Errorf("reap: %w", err)
	}
	return s.reapDamaged(list, retain)
}

// discard removes snapshots. It makes their rename to ".tmp" durable before it removes any file. Otherwise a
// crash could restore the name of an incomplete snapshot.
func (s *Store) discard(ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	for _, id := range ids {
		path := filepath.Join(s.dir, id)
		if err := s.fs.Rename(path, path+tmpSuffix); err != nil {
			return err
		}
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	for _, id := range ids {
		if err := s.fs.Remove(filepath.Join(s.dir, id+tmpSuffix)); err != nil {
			return err
		}
	}
	return nil
}

// reapDamaged removes a corrupt snapshot once retain intact ones cover its index. It keeps at most the newest
// quarantined one, because linked segments take space. Neither changes the result of HighestIndex.
func (s *Store) reapDamaged(intact []*raft.SnapshotMeta, retain int) error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return fmt.Errorf("reap: %w", err)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(parseIndex(b), parseIndex(a)), cmp.Compare(b, a)) })
	quarantinedCount := 0
	var expired []string
	for _, name := range names {
		coveringCount, isKept := 0, strings.HasSuffix(name, tmpSuffix)
		for _, m := range intact {
			isKept = isKept || m.ID == name
			if m.Index >= parseIndex(name) {
				coveringCount++
			}
		}
		if strings.HasSuffix(name, damagedSuffix) {
			quarantinedCount++
		} else if coveringCount < retain {
			continue // its metadata may be only temporarily unreadable
		}
		if !isKept && (coveringCount >= retain || quarantinedCount >= 2) {
			expired = append(expired, name)
		}
	}
	if err := s.discard(expired); err != nil {
		return fmt.Errorf("reap: %w", err)
	}
	return nil
}

// quarantine removes a corrupt snapshot from the list, so that the previous one is used for restores and
// transfers.
func (s *Store) quarantine(id string, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path := filepath.Join(s.dir, id)
	err := s.fs.Rename(path, path+damagedSuffix)
	s.log.Error("snapshot is damaged and was quarantined", "snapshot", id, "err", errors.Join(cause, err))
	select {
	case s.quarantinedCh <- struct{}{}:
	default:
	}
}
