package torture

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// sectorBytes is the unit of atomic disk writes.
const sectorBytes = 512

// lossMode selects which unsynced changes a crash discards.
type lossMode int

const (
	loseNothing lossMode = iota // the process was killed, but the OS kept its cache
	loseAll
	loseSome // random sectors and directory changes
	numLossModes
)

func (l lossMode) String() string { return [...]string{"killed", "all lost", "torn"}[l] }

// inode is a file or directory, with its current and durable state.
type inode struct {
	children, durableChildren map[string]*inode // current and durable entries of a directory
	changes                   []change          // history of a file
	syncedChanges             int               // number of durable changes
}

// change is a write or a resize of a file.
type change struct {
	offset   int64
	data     []byte
	size     int64 // new size if data is nil; a minimum if growOnly is set
	growOnly bool
}

func newDirInode() *inode {
	return &inode{children: map[string]*inode{}, durableChildren: map[string]*inode{}}
}

// disk models a node's data directory at one point of a trace.
type disk struct {
	root      *inode
	openFiles map[handle]*inode
	offsets   map[handle]int64 // file offsets for write(2)
	// pendingSyncs holds, by thread, the state that a sync in progress will make durable.
	pendingSyncs map[int]pendingSync
}

// handle is a file descriptor of one process.
type handle struct {
	process string
	fd      int
}

type pendingSync struct {
	node     *inode
	changes  int
	children map[string]*inode
}

func newDisk() *disk {
	return &disk{root: newDirInode(), openFiles: map[handle]*inode{}, offsets: map[handle]int64{}, pendingSyncs: map[int]pendingSync{}}
}

// lookupParent returns the parent directory and base name of a path. For the root it returns the root and "".
func (d *disk) lookupParent(name string) (dir *inode, base string) {
	parts := strings.Split(strings.Trim(name, "/"), "/")
	dir = d.root
	for _, p := range parts[:len(parts)-1] {
		if dir = dir.children[p]; dir == nil {
			return newDirInode(), "" // the parent is not in the trace
		}
	}
	return dir, parts[len(parts)-1]
}

func (d *disk) lookup(name string) *inode {
	dir, base := d.lookupParent(name)
	if base == "" {
		return dir
	}
	return dir.children[base]
}

// beginSync captures the state that a sync covers, and endSync makes it durable.
func (d *disk) beginSync(thread int, node *inode) {
	d.pendingSyncs[thread] = pendingSync{node, len(node.changes), maps.Clone(node.children)}
}

func (d *disk) endSync(thread int) {
	s := d.pendingSyncs[thread]
	if s.node.children != nil {
		s.node.durableChildren = s.children
	}
	s.node.syncedChanges = max(s.node.syncedChanges, s.changes)
}

type crashImageWriter struct {
	loss  lossMode
	r     *rand.Rand
	paths map[*inode]string // output path of each surviving inode
}

func (d *disk) writeCrashImage(dir string, l lossMode, r *rand.Rand) error {
	c := crashImageWriter{l, r, map[*inode]string{}}
	return c.writeDir(d.root, dir)
}

// changeSurvives decides whether an unsynced change is kept.
func (c *crashImageWriter) changeSurvives() bool {
	return c.loss == loseNothing || c.loss == loseSome && c.r.IntN(2) == 0
}

// writeDir writes a directory. An entry renamed within it keeps at least one of its names.
func (c *crashImageWriter) writeDir(n *inode, path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	surviving := map[string]*inode{}
	names := slices.Concat(slices.Collect(maps.Keys(n.children)), slices.Collect(maps.Keys(n.durableChildren)))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		child := n.durableChildren[name]
		if n.children[name] != child && c.changeSurvives() {
			child = n.children[name]
		}
		if child != nil {
			surviving[name] = child
		}
	}
	present := slices.Collect(maps.Values(surviving))
	for _, name := range slices.Sorted(maps.Keys(n.durableChildren)) {
		child := n.durableChildren[name]
		if !slices.Contains(present, child) && slices.Contains(slices.Collect(maps.Values(n.children)), child) {
			surviving[name] = child
		}
	}
	for _, name := range slices.Sorted(maps.Keys(surviving)) {
		if err := c.writeInode(surviving[name], filepath.Join(path, name)); err != nil {
			return err
		}
	}
	return nil
}

func (c *crashImageWriter) writeInode(n *inode, path string) error {
	firstPath, alreadyWritten := c.paths[n]
	switch c.paths[n] = path; {
	case alreadyWritten && n.children != nil:
		return nil // directories cannot be hard-linked
	case alreadyWritten:
		return os.Link(firstPath, path)
	case n.children != nil:
		return c.writeDir(n, path)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for i, w := range n.changes {
		if err := c.applyChange(f, w, i < n.syncedChanges); err != nil {
			return err
		}
	}
	return nil
}

func (c *crashImageWriter) applyChange(f *os.File, w change, durable bool) error {
	if w.data == nil {
		info, err := f.Stat()
		if err != nil || w.growOnly && info.Size() >= w.size || !durable && !c.changeSurvives() {
			return err
		}
		return f.Truncate(w.size)
	}
	if durable || c.loss == loseNothing {
		_, err := f.WriteAt(w.data, w.offset)
		return err
	}
	for from, end := w.offset, w.offset+int64(len(w.data)); from < end; {
		to := min(end, (from/sectorBytes+1)*sectorBytes)
		if c.changeSurvives() {
			if _, err := f.WriteAt(w.data[from-w.offset:to-w.offset], from); err != nil {
				return err
			}
		}
		from = to
	}
	return nil
}
