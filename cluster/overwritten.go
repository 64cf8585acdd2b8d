package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"warren/cluster/identity"
	"warren/cluster/raftgroup"
	"warren/storage/vfs"
)

// overwrittenDir in the data directory holds copies of replicas whose committed entries a leader has
// overwritten. Each folder in it is a data directory for warren recover. Only the operator removes them.
const overwrittenDir = "overwritten"

// overwrittenCopies tracks the directory in which this process saves copies of replicas.
type overwrittenCopies struct {
	mu          sync.Mutex
	dir         string          // "" until the first replica is saved
	savedGroups map[uint64]bool // the groups that were saved in dir before they were overwritten
}

// saveOverwritten implements raftgroup.Environment.SaveCopy. A queue group is useless without the metadata
// that names its queues, so the metadata group is saved with it.
func (c *Cluster) saveOverwritten(g *raftgroup.Group) (string, error) {
	o := &c.overwrittenCopies
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, err := os.Stat(o.dir); err != nil || o.savedGroups[g.ID()] { // dir does not exist, or already holds a copy of this group
		dir, err := c.newOverwrittenDir()
		if err != nil {
			return "", err
		}
		o.dir, o.savedGroups = dir, map[uint64]bool{}
	}
	if err := c.identity.CopyTo(o.dir); err != nil {
		return "", err
	}
	target := raftgroup.Folder(filepath.Join(o.dir, identity.GroupsDir))
	if metadata := c.groups.get(0); g.ID() != 0 && !target.Has(0) && metadata != nil && metadata.Damaged() == nil {
		if err := metadata.Export(target); err != nil {
			return "", err
		}
	}
	if err := g.Export(target); err != nil {
		return "", err
	}
	o.savedGroups[g.ID()] = true
	return o.dir, nil
}

// SavedCopies returns the directories with copies of overwritten replicas, oldest first.
func (c *Cluster) SavedCopies() (dirs []string) {
	parent := filepath.Join(c.cfg.DataDir, overwrittenDir)
	entries, _ := os.ReadDir(parent) // it rarely exists
	for _, e := range entries {
		if e.IsDir() {
			dirs = append(dirs, filepath.Join(parent, e.Name()))
		}
	}
	return dirs
}

// SaveOrphan saves a replica of a group that the cluster's metadata does not list.
func (c *Cluster) SaveOrphan(g *raftgroup.Group) error {
	c.continueNewestCopy()
	dir, err := c.saveOverwritten(g)
	if err != nil {
		return fmt.Errorf("save the replica of group %d, which the cluster does not have: %w", g.ID(), err)
	}
	c.log.Error("the cluster continued from disks that lack this Raft group; a copy of its replica was saved; see docs/operate/disaster-recovery.md",
		"group", g.ID(), "saved_in", dir)
	return nil
}

// continueNewestCopy makes a restarted node add groups to the copy that has the metadata from before the restart.
func (c *Cluster) continueNewestCopy() {
	o := &c.overwrittenCopies
	o.mu.Lock()
	defer o.mu.Unlock()
	dirs := c.SavedCopies()
	if o.dir != "" || len(dirs) == 0 {
		return
	}
	newest := dirs[len(dirs)-1]
	saved, err := storedGroups(filepath.Join(newest, identity.GroupsDir))
	if err != nil {
		return
	}
	o.dir, o.savedGroups = newest, map[uint64]bool{}
	for _, gid := range saved {
		o.savedGroups[gid] = true
	}
}

func (c *Cluster) newOverwrittenDir() (string, error) {
	parent := filepath.Join(c.cfg.DataDir, overwrittenDir)
	if err := os.MkdirAll(parent, 0o750); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(parent, time.Now().UTC().Format("20060102T150405Z")+"-")
	if err != nil {
		return "", err
	}
	return dir, errors.Join(vfs.OS{}.SyncDir(parent), vfs.OS{}.SyncDir(c.cfg.DataDir))
}
