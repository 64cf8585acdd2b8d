package raftgroup

import (
	"errors"
	"log/slog"
)

// Leave removes this node's replica of a group that continues without it. The replica must be closed, and
// must have been closed when the group's leader reported that this node is not a member. Leave is idempotent:
// after a crash, the next call removes the rest.
//
// This is safe because the configuration without this node is committed, and a majority of it has all earlier
// committed entries, so this replica's acknowledgements no longer count. Its vote may: a candidate that has
// not seen the change can still request it, in a term in which it was already cast. So the term and the vote
// are kept. If the node becomes a member again, the marker makes the replica start as a rebuild, so that it
// neither votes nor campaigns until it has caught up.
func (f Folder) Leave(env Environment, gid uint64, log *slog.Logger) error {
	if err := (rebuildMarker{stepLeft, "this node was removed from the group"}).write(f.Dir(gid)); err != nil {
		return err
	}
	err := dropStores(env, gid, false, log)
	if errors.Is(err, errVoteLost) { // detected again, and repaired, if the node becomes a member again
		return nil
	}
	return err
}

// HasLeft reports whether Leave was called for a group that has not been opened since.
func (f Folder) HasLeft(gid uint64) bool {
	n, err := readRebuildMarker(f.Dir(gid))
	return err == nil && n.step == stepLeft
}
