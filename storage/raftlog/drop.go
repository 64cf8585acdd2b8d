package raftlog

import (
	"fmt"
)

// Drop durably discards a group's log, corrupt or not, and returns the empty log. The group's log must not be
// used concurrently.
//
// The drop is an ordinary record, written after the corruption that it repairs. A crash before its sync
// changes nothing; afterwards recovery starts the group at that record. Earlier files are then retained only
// for other groups.
func (w *WAL) Drop(gid uint64) (*GroupLog, error) {
	w.mu.Lock()
	g := w.groupLocked(gid)
	w.mu.Unlock()
	if err := w.submit(&request{group: g, op: opDrop, bytes: recordHeaderBytes}, false); err != nil {
		return nil, fmt.Errorf("drop the log of group %d: %w", gid, err)
	}
	w.recycler.wake()
	return g, nil
}

func (w *WAL) encodeDrop(buf []byte, g *GroupLog) []byte {
	g.firstIndex, g.nextIndex = 0, 0
	w.setSuffixDeleted(g, false)
	return appendControlRecord(buf, kindDrop, g.gid, 0, 0, w.file.seed)
}

func (w *WAL) applyDrop(g *GroupLog) {
	g.tail.reset()
	g.mu.Lock()
	g.dropFrom(0)
	g.mu.Unlock()
	g.corruption.Store(nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.groupCorruption, g.gid)
	w.rebuiltGroups[g.gid] = true
}

// hasUnrepairedCorruption reports whether corruption may affect a group that has not been rebuilt. While it
// does, no file is deleted, so that a restart detects the corruption again.
func (w *WAL) hasUnrepairedCorruption() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.groupCorruption) > 0 {
		return true
	}
	if w.walCorruption == nil {
		return false
	}
	for _, gid := range w.opts.Known {
		if !w.rebuiltGroups[gid] {
			return true
		}
	}
	for gid := range w.groups {
		if !w.rebuiltGroups[gid] {
			return true
		}
	}
	return len(w.groups) == 0
}
