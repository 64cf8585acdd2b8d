package raftgroup

import (
	"errors"
	"log/slog"
)

// Leave removes this node's replica of a group that continues without it. The replica must be closed, and
// must already have been closed when the group's leader reported that this node is not a member. Leave is
// idempotent: after a crash, the next call removes the remaining files.
//
// This is safe because the configuration without this node is committed, and a majority of that configuration
// has all earlier committed entries, so this replica's acknowledgements no longer count. Its vote may still
// count: a candidate that has not seen the change can request the vote in a term in which it was already
// cast. The term and the vote are therefore kept. If the node becomes a member again, the rebuild marker
// keeps the replica from voting or campaigning until it has caught up.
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
