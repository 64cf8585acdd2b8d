package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
)

// Op identifies an operation of a Mem to the fault injector.
type Op string

// The operations passed to the fault injector.
const (
	OpCreate, OpOpen, OpRename, OpRemove, OpList, OpMkdir, OpSyncDir Op = "create", "open", "rename", "remove", "list", "mkdir", "syncdir"
	OpRead, OpWrite, OpSync, OpAllocate, OpEdit, OpLink              Op = "read", "write", "sync", "allocate", "edit", "link"
	OpSize, OpClose, OpWriteOut                                      Op = "size", "close", "writeout"
)

// Loss selects how much unsynced data a crash discards.
type Loss int

// A real crash loses anything between LoseAll and LoseNothing, independently for each file.
const (
	LoseAll     Loss = iota // all unsynced data
	LoseHalf                // the second half of each file's unsynced bytes; names are kept
	LoseNothing             // the page cache survives, as after kill -9
)

// Mem is an in-memory file system that tracks what is durable. It is safe for concurrent use.
type Mem struct {
	mu        sync.Mutex
	root      *memNode
	openFiles int
	inject    func(op Op, name string) error
}

// memNode is a file or a directory.
type memNode struct {
	isDir                     bool
	data, syncedData          []byte
	unsyncedWrites            []span // since the last sync, in order
	lostWrites                []span // dropped by a failed sync (see memFile.Sync); older than unsyncedWrites
	truncated                 bool   // since the last sync, before unsyncedWrites
	children, durableChildren map[string]*memNode
}

// span is one write. It owns its bytes, because a crash may keep only the first of two overlapping writes.
type span struct {
	from  int
	bytes []byte
}

// sectorBytes is the unit that a disk writes atomically.
const sectorBytes = 512

func newDir() *memNode {
	return &memNode{isDir: true, children: map[string]*memNode{}, durableChildren: map[string]*memNode{}}
}

// NewMem returns an empty file system.
func NewMem() *Mem { return &Mem{root: newDir()} }

// Inject installs f, which is called before every operation without the lock held. It may call Crash, or
// return an error to fail the operation. Removing a directory is one operation per entry.
func (m *Mem) Inject(f func(op Op, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inject = f
}

// Crash returns the file system as a restart would find it after a power failure at this point.
func (m *Mem) Crash(loss Loss) *Mem {
	return m.crash(func() bool { return loss != LoseAll }, func(unsynced []span) []span {
		switch loss {
		case LoseNothing:
			return unsynced
		case LoseHalf:
			return firstHalf(unsynced)
		}
		return nil
	})
}

// CrashTorn is like Crash, but uses r to keep or drop each unsynced sector of each write and each unsynced
// directory change independently. As on real file systems, an entry renamed within its directory keeps at
// least one name, and a directory never has two.
func (m *Mem) CrashTorn(r *rand.Rand) *Mem {
	return m.crash(func() bool { return r.IntN(2) == 0 }, func(unsynced []span) (kept []span) {
		for _, s := range unsynced {
			for from, end := s.from, s.from+len(s.bytes); from < end; {
				to := min(end, (from/sectorBytes+1)*sectorBytes)
				if r.IntN(2) == 0 {
					kept = append(kept, span{from, s.bytes[from-s.from : to-s.from]})
				}
				from = to
			}
		}
		return kept
	})
}

func (m *Mem) crash(keepName func() bool, keepWrites func([]span) []span) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := crashSimulator{keepName: keepName, keepWrites: keepWrites, survivors: map[*memNode]*memNode{}}
	return &Mem{root: c.recoverNode(m.root)}
}

// firstHalf returns the spans that cover the first half of the written bytes.
func firstHalf(unsynced []span) (kept []span) {
	remaining := 0
	for _, s := range unsynced {
		remaining += len(s.bytes)
	}
	remaining /= 2
	for _, s := range unsynced {
		s.bytes = s.bytes[:min(len(s.bytes), remaining)]
		remaining -= len(s.bytes)
		kept = append(kept, s)
	}
	return kept
}

// crashSimulator builds the file system that survives a crash.
type crashSimulator struct {
	keepName   func() bool           // reports whether one directory change survives
	keepWrites func([]span) []span   // returns the surviving writes of a file
	survivors  map[*memNode]*memNode // a renamed file may survive under two names
}

func (c *crashSimulator) recoverNode(n *memNode) *memNode {
	if survivor := c.survivors[n]; survivor != nil {
		return survivor
	}
	survivor := &memNode{}
	if n.isDir {
		survivor = newDir()
	}
	c.survivors[n] = survivor
	if !n.isDir {
		if !n.truncated || !c.keepName() {
			survivor.syncedData = slices.Clone(n.syncedData)
		}
		for _, s := range slices.Concat(c.keepWrites(n.lostWrites), c.keepWrites(n.unsyncedWrites)) {
			survivor.persist(s)
		}
		survivor.data = slices.Clone(survivor.syncedData)
		return survivor
	}
	names := slices.Concat(slices.Collect(maps.Keys(n.children)), slices.Collect(maps.Keys(n.durableChildren)))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		child := n.durableChildren[name]
		if n.children[name] != child && c.keepName() {
			child = n.children[name]
		}
		if child != nil && !(child.isDir && c.survivors[child] != nil) {
			survivor.addDurableChild(name, c.recoverNode(child))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.durableChildren)) {
		if child := n.durableChildren[name]; c.survivors[child] == nil && slices.Contains(slices.Collect(maps.Values(n.children)), child) {
			survivor.addDurableChild(name, c.recoverNode(child))
		}
	}
	return survivor
}

func (n *memNode) addDurableChild(name string, child *memNode) {
	n.children[name], n.durableChildren[name] = child, child
}

// persist makes a write durable.
func (n *memNode) persist(s span) {
	if len(s.bytes) == 0 {
		return
	}
	end := s.from + len(s.bytes)
	n.syncedData = ensureCapacity(n.syncedData, end)
	n.syncedData = n.syncedData[:max(len(n.syncedData), end)]
	copy(n.syncedData[s.from:], s.bytes)
}

// ensureCapacity returns b with a capacity of at least size. It doubles, because append grows large slices by
// a quarter, and so copies a growing file four times as often.
func ensureCapacity(b []byte, size int) []byte {
	if size <= cap(b) {
		return b
	}
	return slices.Grow(b, max(size, 2*cap(b))-len(b))
}

// write stores b at off. The caller holds the lock.
func (n *memNode) write(b []byte, off int) {
	if grow := off + len(b) - len(n.data); grow > 0 {
		n.data = append(ensureCapacity(n.data, off+len(b)), make([]byte, grow)...)
	}
	copy(n.data[off:], b)
	n.unsyncedWrites = append(n.unsyncedWrites, span{off, slices.Clone(b)})
	if len(n.lostWrites) > 0 {
		n.clearLost(off, off+len(b))
	}
}

// clearLost removes an overwritten range from n.lostWrites.
func (n *memNode) clearLost(from, to int) {
	var lost []span
	for _, s := range n.lostWrites {
		if end := min(from, s.from+len(s.bytes)); end > s.from {
			lost = append(lost, span{s.from, s.bytes[:end-s.from]})
		}
		if begin := max(to, s.from); begin < s.from+len(s.bytes) {
			lost = append(lost, span{begin, s.bytes[begin-s.from:]})
		}
	}
	n.lostWrites = lost
}

// runInjector calls the injector. The caller must not hold the lock. If err is set, the operation must return
// it instead of doing its work. If lateErr is set, the operation must do its work and then return lateErr.
func (m *Mem) runInjector(op Op, name string) (lateErr, err error) {
	m.mu.Lock()
	f := m.inject
	m.mu.Unlock()
	if f == nil {
		return nil, nil
	}
	err = f(op, name)
	if lateFailure, ok := errors.AsType[*LateFailure](err); ok {
		return lateFailure.Err, nil
	}
	return nil, err
}

// OpenFiles returns the number of open files.
func (m *Mem) OpenFiles() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.openFiles
}

// newHandle opens n, unless an injected error is pending. The caller holds the lock.
func (m *Mem) newHandle(n *memNode, name string, lateErr error) (File, error) {
	if lateErr != nil {
		return nil, lateErr
	}
	m.openFiles++
	return &memFile{fs: m, node: n, name: name}, nil
}

func errNotExist(op Op, name string) error {
	return &fs.PathError{Op: string(op), Path: name, Err: fs.ErrNotExist}
}

// find returns the node at name, or nil. The caller holds the lock.
func (m *Mem) find(name string) *memNode {
	current := m.root
	for _, part := range strings.Split(strings.Trim(path.Clean(name), "/"), "/") {
		if part == "" || part == "." {
			continue
		}
		if current = current.children[part]; current == nil {
			return nil
		}
	}
	return current
}

func (m *Mem) parent(name string) (*memNode, string) {
	dir, base := path.Split(path.Clean(name))
	p := m.find(dir)
	if p == nil || !p.isDir {
		return nil, base
	}
	return p, base
}

// Create implements FS.
func (m *Mem) Create(name string) (File, error) {
	lateErr, err := m.runInjector(OpCreate, name)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p, base := m.parent(name)
	if p == nil {
		return nil, errNotExist(OpCreate, name)
	}
	n := p.children[base]
	if n == nil {
		n = &memNode{}
		p.children[base] = n
	}
	n.data, n.unsyncedWrites, n.lostWrites, n.truncated = nil, nil, nil, true
	return m.newHandle(n, name, lateErr)
}

// Open implements FS.
func (m *Mem) Open(name string) (File, error) {
	lateErr, err := m.runInjector(OpOpen, name)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(name)
	if n == nil || n.isDir {
		return nil, errNotExist(OpOpen, name)
	}
	return m.newHandle(n, name, lateErr)
}

// Edit implements FS.
func (m *Mem) Edit(name string) (File, error) {
	lateErr, err := m.runInjector(OpEdit, name)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(name)
	if n == nil || n.isDir {
		return nil, errNotExist(OpEdit, name)
	}
	return m.newHandle(n, name, lateErr)
}

// Rename implements FS.
func (m *Mem) Rename(from, to string) error {
	lateErr, err := m.runInjector(OpRename, from)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p, base := m.parent(from)
	q, newBase := m.parent(to)
	if p == nil || q == nil || p.children[base] == nil {
		return errNotExist(OpRename, from)
	}
	if old := q.children[newBase]; old != nil && old.isDir && len(old.children) > 0 {
		return fmt.Errorf("rename %s to %s: folder is not empty", from, to)
	}
	n := p.children[base]
	delete(p.children, base)
	q.children[newBase] = n
	return lateErr
}

// Link implements FS.
func (m *Mem) Link(old, to string) error {
	lateErr, err := m.runInjector(OpLink, old)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(old)
	p, base := m.parent(to)
	switch {
	case n == nil || n.isDir || p == nil:
		return errNotExist(OpLink, old)
	case p.children[base] != nil:
		return &fs.PathError{Op: string(OpLink), Path: to, Err: fs.ErrExist}
	}
	p.children[base] = n
	return lateErr
}

// Remove implements FS.
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	var children []string
	if n := m.find(name); n != nil {
		children = slices.Sorted(maps.Keys(n.children))
	}
	m.mu.Unlock()
	for _, child := range children {
		if err := m.Remove(path.Join(name, child)); err != nil {
			return err
		}
	}
	lateErr, err := m.runInjector(OpRemove, name)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if p, base := m.parent(name); p != nil {
		delete(p.children, base)
	}
	return lateErr
}

// List implements FS.
func (m *Mem) List(dir string) ([]string, error) {
	if lateErr, err := m.runInjector(OpList, dir); err != nil || lateErr != nil {
		return nil, errors.Join(err, lateErr)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(dir)
	if n == nil || !n.isDir {
		return nil, errNotExist(OpList, dir)
	}
	return slices.Sorted(maps.Keys(n.children)), nil
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(dir string) error {
	lateErr, err := m.runInjector(OpMkdir, dir)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	current := m.root
	for _, part := range strings.Split(strings.Trim(path.Clean(dir), "/"), "/") {
		if part == "" || part == "." {
			continue
		}
		next := current.children[part]
		if next == nil {
			next = newDir()
			current.children[part] = next
		}
		current = next
	}
	return lateErr
}

// SyncDir implements FS.
func (m *Mem) SyncDir(dir string) error {
	lateErr, err := m.runInjector(OpSyncDir, dir)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(dir)
	if n == nil || !n.isDir {
		return errNotExist(OpSyncDir, dir)
	}
	n.durableChildren = maps.Clone(n.children)
	return lateErr
}
