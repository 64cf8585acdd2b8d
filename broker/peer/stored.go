package peer

import (
	"context"
	"errors"
	"slices"
	"sync"

	"warren/fsm/dependency"
	"warren/internal/fields"
	"warren/mq"
)

// DiskLog is a GroupLog whose replicas are on disks, which an operator can restore.
type DiskLog interface {
	// AwaitStored waits briefly until all responsive replicas have stored the committed entries. It returns false
	// if this node does not lead.
	AwaitStored() bool
}

// AwaitStored waits until all responsive replicas of the groups have stored what their leaders have applied. A disk
// that gets a later entry of any group then has those entries too. It needs feature level 24.
//
// It returns the positions of the groups that have responded, also after an error. Their leaders record that they
// rely on the entries in cause.
func (ps *Peers) AwaitStored(ctx context.Context, groups []mq.GroupID, cause ...dependency.Need) ([]dependency.Need, error) {
	needs, errs := make([]dependency.Need, len(groups)), make([]error, len(groups))
	request := needsRequest(cause)
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() {
			response, err := ps.CallLeader(ctx, CallStored, g, request)
			needs[i], errs[i] = dependency.Need{Group: g, Position: dependency.ReadPosition(new(fields.Read(response)))}, err
		})
	}
	wg.Wait()
	return slices.DeleteFunc(needs, func(n dependency.Need) bool { return n.Position.Count == 0 }), errors.Join(errs...)
}

// AnnounceNeed tells the leader of g that the batches which this node sends next rely on an entry.
func (ps *Peers) AnnounceNeed(g mq.GroupID, cause dependency.Need) {
	if leader, known := ps.Leader(g); known {
		Notify(ps, leader.Node, CallNeed, g, needsRequest([]dependency.Need{cause}))
	}
}

func needsRequest(needs []dependency.Need) []byte {
	const noQueue = 0
	set := dependency.Set{Needs: needs}
	return set.AppendTo([]byte{noQueue})
}
