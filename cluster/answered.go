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

// ackedPeersFile is in the data directory. Its first line is the CRC-32C of the rest, as 8 hex digits,
// followed by one id per line.
const ackedPeersFile = "answered"

// ackedPeers is the set of nodes whose Raft requests this node responds to. Only the leases of those nodes
// can depend on this node's responses. A peer is saved to disk before it gets its first response, so that the
// set is available after a restart.
type ackedPeers struct {
	dir string
	// priorPeers lists the nodes that a previous process may have responded to recently. priorKnown is false
	// if that list is unavailable, for example because the disk was full.
	priorPeers []string
	priorKnown bool

	mu           sync.Mutex // deliberately held across the fsync, like Identity.saveMu
	nodes        map[string]bool
	onDisk       []string // sorted; nil if there is no file
	priorExpired bool     // no lease depends on the responses of previous processes any more
}

func openAckedPeers(dir string) (*ackedPeers, error) {
	a := &ackedPeers{dir: dir, nodes: map[string]bool{}}
	b, err := os.ReadFile(a.path())
	sum, ids, _ := bytes.Cut(b, []byte("\n"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, statErr := os.Stat(filepath.Join(dir, identity.GroupsDir))
		a.priorKnown = statErr != nil // a new node has sent no responses
	case err != nil:
		return nil, fmt.Errorf("read the list of acknowledged peers: %w", err)
	case string(sum) == checksumOf(ids):
		a.priorPeers, a.priorKnown = strings.Fields(string(ids)), true
		a.onDisk = append([]string{}, a.priorPeers...)
	}
	return a, a.save()
}

func (a *ackedPeers) path() string { return filepath.Join(a.dir, ackedPeersFile) }

func checksumOf(ids []byte) string {
	return fmt.Sprintf("%08x", crc32.Checksum(ids, crc32.MakeTable(crc32.Castagnoli)))
}

// add records a peer. If it fails, the peer's requests must not be served.
func (a *ackedPeers) add(id string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nodes[id] = true
	return a.save()
}

// expirePrior drops the peers that only previous processes responded to.
func (a *ackedPeers) expirePrior() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.priorExpired = true
	return a.save()
}

// save writes the file if it is out of date, or removes it if it would be incomplete. a.mu must be held.
func (a *ackedPeers) save() error {
	ids := slices.Collect(maps.Keys(a.nodes))
	if !a.priorExpired {
		if !a.priorKnown {
			return a.remove()
		}
		ids = append(ids, a.priorPeers...)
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
	if err != nil { // without the file, the next process just waits longer; a full disk must not stop this node from responding
		return a.remove()
	}
	a.onDisk = append([]string{}, ids...)
	return nil
}

// remove deletes the file, so that the next process treats the set as unknown.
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
