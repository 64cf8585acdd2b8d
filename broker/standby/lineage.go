package standby

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"

	"warren/fsm/lineage"
	"warren/fsm/meta"
)

// The metadata and each group have a lineage. A standby checks that of the metadata here, and its groups check
// their own when they receive the images. No message is copied before all checks have passed.

// ErrDiverged is the problem of a standby whose primary does not descend from the state that the standby holds.
// The primary shows the text too.
var ErrDiverged = errors.New("the primary has gone back in time, as after a restore of its disks, so the standby has stopped copying and keeps its data: " +
	`on the standby, run "standby promote --force" to continue with that data, or take a backup and run "standby follow --discard URL" to delete it and copy the primary's`)

var errOtherHistory = errors.New("the primary was replaced, recovered or promoted, and no longer continues this standby's data: " +
	"promote this standby, or follow again with --discard")

var errLastRoundLost = errors.New("this cluster has lost the last round of a handover, as after a restore of its disks, and does not take over: " +
	`run "standby promote --force" on the other cluster, which has all data, and then "standby follow --discard URL" here`)

// isDiverged also recognises the error of a group on another node, and the text of a Status.Problem.
func isDiverged(problem string) bool { return strings.Contains(problem, ErrDiverged.Error()) }

// needsChoice reports whether a standby's problem lasts until an operator chooses between the two clusters' data.
func needsChoice(problem string) bool {
	return isDiverged(problem) || problem == errOtherHistory.Error() || problem == errLastRoundLost.Error()
}

// NewBranchName returns a name for lineage.Lineage.Name.
func NewBranchName() uint64 { return rand.Uint64() | 1 }

// heldPosition returns the position of the primary's definitions that this standby has.
func (f *follower) heldPosition() lineage.Position {
	if f.st.HasOwnDefinitions {
		return lineage.Position{}
	}
	return f.Meta.View().Lineage().Position()
}

// prepareLineage gives this node's View a named branch. It also lets the View catch up with the standby's last
// cut, which another node may have made, so that a stale View does not pass for a restored one.
func (c *cutter) prepareLineage(ctx context.Context, q *request) error {
	v := c.meta.View()
	if v.NeedsBranchName() {
		_, err := c.meta.Propose(ctx, meta.NameBranch{Name: NewBranchName()})
		return err
	}
	if v.Index() < q.Index || !v.Lineage().Contains(q.Position) {
		return c.awaitMetadata(ctx, nil)
	}
	return nil
}
