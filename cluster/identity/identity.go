// Package identity stores a node's id, its cluster, and the last known addresses of the other members in the
// data directory. It also holds the lock on that directory.
package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/storage/vfs"
)

const (
	// FileName is the identity file in the data directory.
	FileName     = "node.json"
	lockFileName = "LOCK"
	// GroupsDir holds one directory per Raft group.
	GroupsDir = "groups"
	// repairBytesMax is the largest node.json for which a single-bit repair is attempted.
	repairBytesMax = 16 << 10
)

// BootstrapAttempt is a bootstrap that this node has prepared, and whose outcome it does not know yet.
type BootstrapAttempt struct {
	ClusterID      string   `json:"cluster_id"`
	InitialMembers []string `json:"founders"` // sorted ids, including this node
}

// File is the content of node.json. A value is immutable once published.
type File struct {
	ID             string            `json:"id"`
	ClusterID      string            `json:"cluster_id,omitempty"` // empty until the node has joined or bootstrapped a cluster
	Incarnation    uint32            `json:"incarnation"`          // incremented by a recovery, to exclude the lost nodes
	InitialMembers []string          `json:"founders,omitempty"`   // empty: this node joined later
	Bootstrapped   bool              `json:"founded,omitempty"`    // the initial groups exist on this node
	Prepared       *BootstrapAttempt `json:"prepared,omitempty"`
	// Members are the last known addresses of the other nodes. After a full restart, they let the cluster
	// reconnect even if all addresses but one have changed.
	Members map[string]string `json:"members,omitempty"`
	// Checksum is the CRC-32C, as 8 hex digits, of the file with this field empty. Files of earlier versions
	// have none.
	Checksum string `json:"checksum,omitempty"`
}

// Identity is a node's persistent identity. Only one process at a time can open it.
type Identity struct {
	Dir  string
	lock *os.File
	// LockedAt is when this process locked the directory. The previous owner had exited by then.
	LockedAt time.Time
	current  atomic.Pointer[File]

	// saveMu serializes writers. It is deliberately held across the fsync: writes are rare, and readers use
	// current.
	saveMu sync.Mutex
	level  atomic.Int64 // the value in levelFile
}

// Open locks dir and reads node.json, or generates a new id if there is none. It first completes an
// interrupted replacement.
func Open(dir string) (*Identity, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	i := &Identity{Dir: dir, lock: lock, LockedAt: time.Now()}
	if err := i.load(); err != nil {
		lock.Close()
		return nil, err
	}
	return i, nil
}

// InUse reports whether another process has locked a data directory.
func InUse(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, lockFileName)); err != nil {
		return false
	}
	lock, err := lockDir(dir)
	if err == nil {
		lock.Close()
	}
	return errors.Is(err, vfs.ErrLocked)
}

func lockDir(dir string) (*os.File, error) {
	f, err := vfs.Lock(filepath.Join(dir, lockFileName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("data directory %s %w", dir, vfs.ErrLocked)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	return f, nil
}

// Check returns the error that Open or AdoptLevel would return for dir. It writes nothing and takes no lock,
// so a node may be running there.
func Check(dir string, levels Levels) error {
	if err := vfs.CheckWritableDir(dir); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if IsBeingReplaced(dir) {
		return nil
	}
	if _, _, err := readNodeFile(dir); err != nil {
		return err
	}
	_, err := readLevel(dir, levels)
	return err
}

// HasCluster reports whether the node in dir has bootstrapped or joined a cluster. That includes a node whose
// replacement was interrupted. Check reports an unreadable directory.
func HasCluster(dir string) bool {
	f, _, _ := readNodeFile(dir)
	return IsBeingReplaced(dir) || (f != nil && f.ClusterID != "")
}

func (i *Identity) load() error {
	if err := resumeReplacement(i.Dir); err != nil {
		return err
	}
	f, intact, err := readNodeFile(i.Dir)
	switch {
	case err != nil:
		return err
	case f == nil:
		if err := CheckLinks(i.Dir, os.Link); err != nil {
			return err
		}
		return i.save(&File{ID: NewID()})
	case !intact:
		return i.save(f)
	}
	i.current.Store(f)
	return nil
}

// readNodeFile returns the identity in dir, or nil if dir is fresh. intact is false if the file needed a repair or
// has no checksum yet.
func readNodeFile(dir string) (f *File, intact bool, err error) {
	path := filepath.Join(dir, FileName)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, GroupsDir)); err == nil {
			// With a new id, the node could vote again in terms in which it has already voted.
			return nil, false, fmt.Errorf("%s is missing, but %s contains Raft groups: restore the file, or start with an empty data directory", path, dir)
		}
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read identity: %w", err)
	}
	if f, err = decodeNodeFile(b); err == nil {
		return f, f.Checksum != "", nil
	}
	if f = repairNodeFile(b); f == nil {
		return nil, false, fmt.Errorf("read identity %s: %w: restore the file from a copy, or start with an empty data directory", path, err)
	}
	return f, false, nil
}

func decodeNodeFile(b []byte) (*File, error) {
	f := new(File)
	if err := json.Unmarshal(b, f); err != nil {
		return nil, err
	}
	if !ValidID(f.ID) || (f.ClusterID != "" && !ValidID(f.ClusterID)) {
		return nil, fmt.Errorf("id %q or cluster id %q is not 16 hex digits", f.ID, f.ClusterID)
	}
	if f.Checksum == "" {
		return f, nil
	}
	sum, err := f.checksum()
	if err == nil && sum != f.Checksum {
		err = fmt.Errorf("checksum mismatch: computed %s, stored %s", sum, f.Checksum)
	}
	return f, err
}

// repairNodeFile flips each bit of a corrupt file until its checksum matches, because an identity cannot be
// rebuilt from peers. At this size CRC-32C distinguishes all inputs that differ in up to three bits, so a
// one-bit error has exactly one repair and a two-bit error has none. It returns nil if there is no repair.
func repairNodeFile(b []byte) *File {
	if len(b) > repairBytesMax {
		return nil
	}
	for at := range b {
		for bit := range 8 {
			b[at] ^= 1 << bit
			f, err := decodeNodeFile(b)
			b[at] ^= 1 << bit
			if err == nil && f.Checksum != "" {
				return f
			}
		}
	}
	return nil
}

func (f *File) checksum() (string, error) {
	withoutChecksum := *f
	withoutChecksum.Checksum = ""
	b, err := json.Marshal(&withoutChecksum)
	return fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))), err
}

// Get returns the identity as it is on disk.
func (i *Identity) Get() *File { return i.current.Load() }

// Update calls change on a copy, saves the copy durably, and publishes it. If change returns false, nothing
// is saved.
func (i *Identity) Update(change func(*File) bool) error {
	i.saveMu.Lock()
	defer i.saveMu.Unlock()
	next := *i.current.Load()
	next.InitialMembers = slices.Clone(next.InitialMembers)
	if !change(&next) {
		return nil
	}
	return i.save(&next)
}

// save replaces node.json atomically.
func (i *Identity) save(f *File) error {
	sum, err := f.checksum()
	if err != nil {
		return fmt.Errorf("encode identity: %w", err)
	}
	f.Checksum = sum
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return fmt.Errorf("encode identity: %w", err)
	}
	if err := replaceFile(i.Dir, FileName, append(b, '\n')); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	i.current.Store(f)
	return nil
}

// replaceFile replaces a file in dir atomically and durably.
func replaceFile(dir, name string, b []byte) error {
	path := filepath.Join(dir, name)
	if err := vfs.WriteSynced(path+".tmp", b); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(dir)
}

// Unsaved returns a new identity without a directory, for a handshake. Only Get may be called.
func Unsaved() *Identity {
	i := &Identity{}
	i.current.Store(&File{ID: NewID()})
	return i
}

// CopyTo writes this node's identity into another directory.
func (i *Identity) CopyTo(dir string) error {
	f := *i.Get()
	return (&Identity{Dir: dir}).save(&f)
}

// Close unlocks the directory.
func (i *Identity) Close() error { return i.lock.Close() }

// IsStandalone reports whether the node is, and always was, a single-node cluster.
func (f *File) IsStandalone() bool {
	return f.ClusterID != "" && len(f.InitialMembers) == 1 && len(f.Members) == 0
}
