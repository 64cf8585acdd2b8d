package standby

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// progressInterval is how often a long round reports the bytes that it lacks.
const progressInterval = time.Second

// transfersMax limits the groups that are copied at once, and so the requests to the primary.
const transfersMax = 16

var errOutrun = errors.New("the primary removed messages before they arrived: if this lasts, this standby or its network is slower than the publishers")

// round brings a standby to one cut of its primary.
type round struct {
	*follower
	number   uint64 // the revision at which it began
	cut      *cut
	pointMs  int64 // when the cut was requested
	primary  *peerSite
	cutBytes int64 // the size of all messages in the cut

	imageBytes, messageBytes, lackingBytes atomic.Int64
	expandedBytes                          atomic.Int64 // of the images, with their deltas applied
	reclaimed                              atomic.Bool  // the groups have had a MirrorReclaim
}

func (r *round) run(ctx context.Context, definitions []byte) error {
	cursors := map[mq.GroupID]Cursor{}
	var changed []*groupCut
	for _, g := range r.cut.Groups {
		cursors[g.ID] = g.Cursor
		r.cutBytes += g.Bytes
		if g.Changed {
			changed = append(changed, g)
		}
	}
	if err := r.addGroups(ctx, slices.Sorted(maps.Keys(cursors))); err != nil {
		return err
	}
	if err := r.prepareGroups(ctx); err != nil {
		return err
	}
	hasDefinitions, err := r.stageDefinitions(ctx, definitions)
	if err != nil {
		return err
	}
	if err := r.transferAll(ctx, changed); err != nil {
		r.st.HeldBytes += r.messageBytes.Load()
		return r.giveUpInstantIfFull(ctx, err)
	}
	if hasDefinitions || len(changed) > 0 {
		r.st.Round = r.number
	}
	r.st.PointMs, r.st.LagBytes, r.st.Handovers = r.pointMs, r.messageBytes.Load(), r.primary.Handovers
	if r.primary.Role == meta.SiteStopped {
		r.st.FinalRevision = r.primary.Revision
	}
	r.st.HeldBytes, r.st.IncompleteSinceMs = r.cutBytes, 0
	r.st.Problem, r.st.Successor = "", ""
	if err := r.commitAfterGroups(ctx, &r.st, r.cut.Index); err != nil {
		return err
	}
	r.index, r.cursors = r.cut.Index, cursors
	r.prepared = slices.DeleteFunc(r.prepared, func(id mq.GroupID) bool {
		return slices.ContainsFunc(changed, func(g *groupCut) bool { return g.ID == id })
	})
	return r.prepareGroups(ctx)
}

// stageDefinitions stages the differences between this cluster's definitions and the cut's.
func (r *round) stageDefinitions(ctx context.Context, received []byte) (differ bool, _ error) {
	var base *meta.View
	own := r.Meta.View()
	if r.cut.Incremental {
		base = own
	}
	wanted, err := meta.WithDefinitions(base, received)
	if err != nil {
		return false, err
	}
	if !wanted.Lineage().Contains(r.heldPosition()) {
		return false, ErrDiverged
	}
	changes := received
	if !r.cut.Incremental {
		changes = meta.DefinitionChanges(own, wanted)
	}
	op := meta.SiteStage{Revision: r.st.Revision}
	for piece := range slices.Chunk(changes, r.pieceBytes()) {
		op.Piece = string(piece)
		if _, err := r.Meta.Propose(ctx, op); err != nil { // if it is refused, so is the commit
			return false, err
		}
		op.Number++
	}
	return len(changes) > 0, nil
}

func (r *round) transferAll(ctx context.Context, groups []*groupCut) error {
	var transfers []*transfer
	for _, g := range groups {
		transfers = append(transfers, &transfer{round: r, group: g})
	}
	// Any group may find in its images that the primary has diverged.
	if err := runTransfers(ctx, transfers, (*transfer).copyImages); err != nil {
		for _, t := range transfers {
			if t.refused { // it may lack the base of a patch, and gets whole images without a cursor
				delete(r.cursors, t.group.ID)
			}
		}
		return err
	}
	if err := r.commitDefinitionsIfIncomplete(ctx); err != nil {
		return err
	}
	if err := r.prune(ctx, transfers); err != nil {
		return err
	}
	return r.transferMessages(ctx, transfers)
}

// commitDefinitionsIfIncomplete lets a copy without an instant show its queues, so that a forced promotion can use
// them. All groups must have accepted their images, because the definitions may delete queues. The round keeps its
// number, which is safe because any other follower or promotion begins with a higher one.
func (r *round) commitDefinitionsIfIncomplete(ctx context.Context) error {
	if r.st.Round != 0 {
		return nil
	}
	r.st.Problem, r.st.HasOwnDefinitions = "", false
	return r.commit(ctx, &r.st, r.cut.Index)
}

func (r *round) transferMessages(ctx context.Context, transfers []*transfer) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		for sleep(ctx, progressInterval) == nil {
			if r.messageBytes.Load() == 0 {
				continue // the last problem may still hold
			}
			_, _ = r.Meta.Propose(ctx, progressOp(r.st.Revision, max(0, r.lackingBytes.Load()))) // only for display
		}
	})
	if err := runTransfers(ctx, transfers, (*transfer).copyMessages); err != nil {
		return err
	}
	return r.checkComplete(transfers)
}

// checkComplete returns an error if a group lacks messages.
func (r *round) checkComplete(transfers []*transfer) error {
	i := slices.IndexFunc(transfers, func(t *transfer) bool { return len(t.wants) > 0 })
	switch {
	case i < 0:
		return nil
	case r.NowMs()-r.pointMs >= pinCheckInterval.Milliseconds():
		return errOutrun
	}
	return fmt.Errorf("the messages of group %d do not continue those of this standby; if this lasts, follow again with --discard", transfers[i].group.ID)
}

// imageSpacing returns the time until the next round that limits the cost of large images.
func (r *round) imageSpacing() time.Duration {
	return max(time.Duration(r.imageBytes.Load())*time.Second/imageBytesPerSecond, time.Duration(r.expandedBytes.Load())*time.Second/expandedBytesPerSecond)
}

func runTransfers(ctx context.Context, transfers []*transfer, phase func(*transfer, context.Context) error) error {
	slots := make(chan struct{}, transfersMax)
	return inParallel(ctx, transfers, func(ctx context.Context, t *transfer) error {
		slots <- struct{}{}
		defer func() { <-slots }()
		return phase(t, ctx)
	})
}
