package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"warren/cluster/identity"
	"warren/storage/vfs"
)

// ackedPeersFile is in the data directory: a CRC-32C of the rest as 8 hex digits, then
// ids, a line each.
const ackedPeersFile = "answered"

// ackedPeers are the nodes whose Raft requests this node answers. Nobody else can have a
// lease that is made of its answers. A node is written down before it gets the first
// one, for the process that comes after this one.
type ackedPeers struct {
	dir string
	// earlier are those that an earlier process may have answered just now. known is
	// false if they are not known: an older build writes nothing down.
	earlier []string
	known   bool

	mu             sync.Mutex // held over the fsync on purpose, as identity.saving is
	nodes          map[string]bool
	onDisk         []string // in order; nil: there is no file
	earlierExpired bool     // what earlier processes have answered counts no more
}

func openAckedPeers(dir string) (*ackedPeers, error) {
	a := &ackedPeers{dir: dir, nodes: map[string]bool{}}
	b, err := os.ReadFile(a.path())
	sum, ids, _ := bytes.Cut(b, []byte("\n"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, statErr := os.Stat(filepath.Join(dir, identity.GroupsDir))
		a.known = statErr != nil // a new node has answered nobody
	case err != nil:
		return nil, fmt.Errorf("read the list of acknowledged peers: %w", err)
	case string(sum) == checksumOf(ids):
		a.earlier, a.known = strings.Fields(string(ids)), true
		a.onDisk = append([]string{}, a.earlier...)
	}
	return a, a.save()
}

func (a *ackedPeers) path() string { return filepath.Join(a.dir, ackedPeersFile) }

func checksumOf(ids []byte) string {
	return fmt.Sprintf("%08x", crc32.Checksum(ids, crc32.MakeTable(crc32.Castagnoli)))
}

// add writes a node down. After an error it must not be answered.
func (a *ackedPeers) add(id string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nodes[id] = true
	return a.save()
}

// expireEarlier says that what earlier processes have answered counts no more.
func (a *ackedPeers) expireEarlier() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.earlierExpired = true
	return a.save()
}

// save writes the file if it is behind. While it would lack somebody there is none.
// Runs with mu held.
func (a *ackedPeers) save() error {
	ids := slices.Collect(maps.Keys(a.nodes))
	if !a.earlierExpired {
		if !a.known {
			return a.remove()
		}
		ids = append(ids, a.earlier...)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if a.onDisk != nil && slices.Equal(ids, a.onDisk) {
		return nil
	}
	text := []byte(strings.Join(ids, "\n") + "\n")
	err := vfs.WriteSynced(a.path()+".tmp", append([]byte(checksumOf(text)+"\n"), text...))
	if err == nil {
		err = os.Rename(a.path()+".tmp", a.path())
	}
	if err == nil {
		err = vfs.OS{}.SyncDir(a.dir)
	}
	if err != nil { // the disk may be full: that is no reason to answer nobody
		return a.remove()
	}
	a.onDisk = append([]string{}, ids...)
	return nil
}

// remove has the next process know that it does not know.
func (a *ackedPeers) remove() error {
	a.onDisk = nil
	err := os.Remove(a.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = vfs.OS{}.SyncDir(a.dir)
	}
	if err != nil {
		return fmt.Errorf("reset the list of acknowledged peers: %w", err)
	}
	return nil
}
