package raftgroup

import (
	"errors"
	"log/slog"
)

// Leave removes what a node has of a group that goes on without it. The replica is closed, and was
// so when the group's leader said that this node is no member. A crash on the way, or a second
// call, does no harm: what is left goes with the next one.
//
// Why this is safe. The members without this node are committed, and a majority of them has all that
// was committed before; nothing that this replica acknowledged counts any more. But its vote may: a
// candidate that has not heard of the change still asks for it, in a term in which it was given to
// somebody. So the term and the vote stay, and the note has the replica begin as one that is rebuilt
// should the node be a member again: it has no say before it has everything.
func (f Folder) Leave(env Environment, gid uint64, log *slog.Logger) error {
	if err := (rebuildMarker{stepLeft, "this node was removed from the group"}).write(f.Dir(gid)); err != nil {
		return err
	}
	err := dropStores(env, gid, false, log)
	if errors.Is(err, errVoteLost) { // it is found again, and made up for, when the node is a member again
		return nil
	}
	return err
}

// Left reports whether Leave was called for a group that has not been opened since.
func (f Folder) Left(gid uint64) bool {
	n, err := readRebuildMarker(f.Dir(gid))
	return err == nil && n.step == stepLeft
}
