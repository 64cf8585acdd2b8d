// Package identity is who a node is, and what cluster it belongs to, as its data directory
// remembers. It does not know other nodes, but for their last addresses, nor connections.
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
	// FileName is of the identity's file, in the data directory.
	FileName     = "node.json"
	lockFileName = "LOCK"
	// GroupsDir holds one directory per Raft group.
	GroupsDir = "groups"
	// repairBytesMax is the longest node.json that is tried with each bit turned.
	repairBytesMax = 16 << 10
)

// Attempt is a cluster that this node promised to help to found, and has not
// heard the commit of.
type Attempt struct {
	ClusterID string   `json:"cluster_id"`
	Founders  []string `json:"founders"` // sorted ids, this node among them
}

// File is what node.json holds. A value is never changed once published.
type File struct {
	ID          string   `json:"id"`
	ClusterID   string   `json:"cluster_id,omitempty"` // empty: fresh or prepared
	Incarnation uint32   `json:"incarnation"`          // raised when survivors cut the others off
	Founders    []string `json:"founders,omitempty"`   // empty: this node joined later
	Founded     bool     `json:"founded,omitempty"`    // the founders' groups exist on this node
	Prepared    *Attempt `json:"prepared,omitempty"`
	// Members are the last known addresses of the others, for the day when
	// every node is down and every name has changed but one.
	Members map[string]string `json:"members,omitempty"`
	// Checksum is CRC-32C, as 8 hex digits, of the file with this one empty. A
	// file without it is from an earlier version.
	Checksum string `json:"checksum,omitempty"`
}

// Identity is who this node is, kept in its data directory. One process at a
// time may hold it.
type Identity struct {
	Dir  string
	lock *os.File
	// Locked is when this process got the directory. The one that had it before has
	// ended by then.
	Locked  time.Time
	current atomic.Pointer[File]

	// saving makes one writer wait for the other. It is held over the fsync on
	// purpose: writers are rare, and readers use now.
	saving sync.Mutex
	level  atomic.Int64 // that levelFile has
}

// Open locks dir and reads node.json, or draws a new id if there is none.
func Open(dir string) (*Identity, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	i := &Identity{Dir: dir, lock: lock, Locked: time.Now()}
	if err := i.load(); err != nil {
		lock.Close()
		return nil, err
	}
	return i, nil
}

// InUse reports whether another process has a data directory.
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

// Check reports why Open, or CheckLevel with known, would refuse dir. It writes nothing and takes
// no lock, so a node may be running there.
func Check(dir string, known int) error {
	if err := vfs.CheckWritableDir(dir); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if _, _, err := read(dir); err != nil {
		return err
	}
	return (&Identity{Dir: dir}).CheckLevel(known)
}

func (i *Identity) load() error {
	f, intact, err := read(i.Dir)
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

// read returns the identity in dir, or nil if dir is fresh. One that is not intact had to be
// mended or has no checksum yet.
func read(dir string) (f *File, intact bool, err error) {
	path := filepath.Join(dir, FileName)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, GroupsDir)); err == nil {
			// A new id would forget the votes that the old one cast.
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

// repairNodeFile turns each bit of a damaged file until its checksum fits: an
// identity cannot be rebuilt from anybody. CRC-32C tells all texts of this size
// apart that differ in up to three bits, so that one wrong bit has one mend, and
// two have none. Nil: more than a bit is wrong.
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

// checksum is the checksum of what f says.
func (f *File) checksum() (string, error) {
	bare := *f
	bare.Checksum = ""
	b, err := json.Marshal(&bare)
	return fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))), err
}

// Get is the identity as it is on disk.
func (i *Identity) Get() *File { return i.current.Load() }

// Update lets change edit a copy, makes the copy durable, and publishes it.
// change returns false to leave everything as it is.
func (i *Identity) Update(change func(*File) bool) error {
	i.saving.Lock()
	defer i.saving.Unlock()
	next := *i.current.Load()
	next.Founders = slices.Clone(next.Founders)
	if !change(&next) {
		return nil
	}
	return i.save(&next)
}

// save writes node.json so that a crash leaves the old one or the new one.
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
	path := filepath.Join(i.Dir, FileName)
	if err := vfs.WriteSynced(path+".tmp", append(b, '\n')); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	if err := (vfs.OS{}).SyncDir(i.Dir); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	i.current.Store(f)
	return nil
}

// CopyTo writes this node's identity into another directory.
func (i *Identity) CopyTo(dir string) error {
	f := *i.Get()
	return (&Identity{Dir: dir}).save(&f)
}

// Close lets another process have the directory.
func (i *Identity) Close() error { return i.lock.Close() }

// Alone reports whether the node is a cluster by itself, and always was.
func (f *File) Alone() bool {
	return f.ClusterID != "" && len(f.Founders) == 1 && len(f.Members) == 0
}
