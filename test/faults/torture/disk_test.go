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
	children, durable map[string]*inode // current and durable entries of a directory
	changes           []change          // history of a file
	synced            int               // number of durable changes
}

// change is a write or a resize of a file.
type change struct {
	at    int64
	data  []byte
	size  int64 // new size if data is nil; a minimum if grows is set
	grows bool
}

func newDirInode() *inode { return &inode{children: map[string]*inode{}, durable: map[string]*inode{}} }

// disk models a node's data directory at one point of a trace.
type disk struct {
	root    *inode
	open    map[handle]*inode
	offsets map[handle]int64 // file offsets for write(2)
	// pendingSync holds, by thread, the state that a sync in progress will make durable.
	syncing map[int]pendingSync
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
	return &disk{root: newDirInode(), open: map[handle]*inode{}, offsets: map[handle]int64{}, syncing: map[int]pendingSync{}}
}

// find returns the parent directory and base name of a path. For the root it returns the root and "".
func (d *disk) find(name string) (dir *inode, base string) {
	parts := strings.Split(strings.Trim(name, "/"), "/")
	dir = d.root
	for _, p := range parts[:len(parts)-1] {
		if dir = dir.children[p]; dir == nil {
			return newDirInode(), "" // the parent is not in the trace
		}
	}
	return dir, parts[len(parts)-1]
}

func (d *disk) get(name string) *inode {
	dir, base := d.find(name)
	if base == "" {
		return dir
	}
	return dir.children[base]
}

// beginSync captures the state that a sync covers, and endSync makes it durable.
func (d *disk) beginSync(thread int, node *inode) {
	d.syncing[thread] = pendingSync{node, len(node.changes), maps.Clone(node.children)}
}

func (d *disk) endSync(thread int) {
	s := d.syncing[thread]
	if s.node.children != nil {
		s.node.durable = s.children
	}
	s.node.synced = max(s.node.synced, s.changes)
}

// crashImageWriter writes the files that survive a simulated crash.
type crashImageWriter struct {
	loss  lossMode
	r     *rand.Rand
	paths map[*inode]string // output path of each surviving inode
}

// writeCrashImage writes to dir the files that survive a crash.
func (d *disk) writeCrashImage(dir string, l lossMode, r *rand.Rand) error {
	c := crashImageWriter{l, r, map[*inode]string{}}
	return c.writeDir(d.root, dir)
}

// survives decides whether an unsynced change is kept.
func (c *crashImageWriter) survives() bool {
	return c.loss == loseNothing || c.loss == loseSome && c.r.IntN(2) == 0
}

// writeDir writes a directory. An entry renamed within it keeps at least one of its names.
func (c *crashImageWriter) writeDir(n *inode, path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	surviving := map[string]*inode{}
	names := slices.Concat(slices.Collect(maps.Keys(n.children)), slices.Collect(maps.Keys(n.durable)))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		child := n.durable[name]
		if n.children[name] != child && c.survives() {
			child = n.children[name]
		}
		if child != nil {
			surviving[name] = child
		}
	}
	present := slices.Collect(maps.Values(surviving))
	for _, name := range slices.Sorted(maps.Keys(n.durable)) {
		child := n.durable[name]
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
	old, twice := c.paths[n]
	switch c.paths[n] = path; {
	case twice && n.children != nil:
		return nil // directories cannot be hard-linked
	case twice:
		return os.Link(old, path)
	case n.children != nil:
		return c.writeDir(n, path)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for i, w := range n.changes {
		if err := c.apply(f, w, i < n.synced); err != nil {
			return err
		}
	}
	return nil
}

func (c *crashImageWriter) apply(f *os.File, w change, durable bool) error {
	if w.data == nil {
		info, err := f.Stat()
		if err != nil || w.grows && info.Size() >= w.size || !durable && !c.survives() {
			return err
		}
		return f.Truncate(w.size)
	}
	if durable || c.loss == loseNothing {
		_, err := f.WriteAt(w.data, w.at)
		return err
	}
	for from, end := w.at, w.at+int64(len(w.data)); from < end; {
		to := min(end, (from/sectorBytes+1)*sectorBytes)
		if c.survives() {
			if _, err := f.WriteAt(w.data[from-w.at:to-w.at], from); err != nil {
				return err
			}
		}
		from = to
	}
	return nil
}
