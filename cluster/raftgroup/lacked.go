package raftgroup

import (
	"fmt"
	"os"
	"path/filepath"

	"warren/storage/vfs"
)

// A replica without space for a copy must remember that its leader lacks its committed mark. The evidence does not
// last: the leader compacts its log, and a node forgets its resumption when it restarts.
//
// The record is the name of an empty file, which fits on a full disk. It can only cause a copy to be saved, so it needs
// no order with the log's writes. It has no effect once the mark has changed.

func (g *Group) lackedPath(mark entryID) string {
	return filepath.Join(g.env.Folder.Dir(g.gid), fmt.Sprintf("lacked-%d-%d", mark.index, mark.term))
}

func (g *Group) hasLackedFile(mark entryID) bool {
	_, err := os.Stat(g.lackedPath(mark))
	return err == nil
}

// recordLacked records that a leader lacks mark.
func (g *Group) recordLacked(mark entryID) {
	g.history.lackedMark.Store(&mark)
	if g.hasLackedFile(mark) {
		return
	}
	g.saveCommitted(true) // the next process must have the same mark
	err := vfs.WriteSynced(g.lackedPath(mark), nil)
	if err == nil {
		err = (vfs.OS{}).SyncDir(g.env.Folder.Dir(g.gid))
	}
	if err != nil {
		g.log.Warn("cannot record that this replica has the only copy of committed entries; free disk space before you restart this node", "err", err)
	}
}
