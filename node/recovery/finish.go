package recovery

import (
	"context"
	"errors"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// membersMax is how many survivors begin a group again whose replicas are all lost.
const membersMax = 3

// Propose commits operations in one entry, and returns once this node has applied them.
type Propose func(context.Context, ...meta.Op) error

// Finish changes the metadata once the survivors run: the lost nodes are no members any more, and queues that
// nothing is left of are declared again, empty. One survivor calls it. It can be called again after any
// part of it; what is declared anew has an id that is newer than the plan. Once it is Done it changes nothing.
func (p *Plan) Finish(ctx context.Context, view func() *meta.View, propose Propose) error {
	if p.Done(view()) {
		return nil
	}
	if err := commitDeferred(ctx, view(), propose); err != nil {
		return err
	}
	var initial []mq.NodeID
	for _, id := range p.Survivors[:min(membersMax, len(p.Survivors))] {
		initial = append(initial, mq.NodeID(id))
	}
	for _, o := range p.Groups {
		id := mq.GroupID(o.Group)
		// First members that have no replica yet must wait for the one that goes on alone. If they began the
		// group, they could elect a second leader.
		if pending, _ := view().FirstMembers(id); o.Alone != "" && len(pending) > 0 {
			if err := propose(ctx, meta.GroupBegun(id)); err != nil {
				return err
			}
		}
		if !o.Gone || view().Group(id) == nil {
			continue
		}
		if err := propose(ctx, meta.AddGroup(id, initial)...); err != nil {
			return err
		}
		for _, q := range slices.Collect(view().QueuesOf(id)) {
			if declaredBy(q.ID, p.Metadata) {
				if err := commitAll(ctx, redeclareQueueOps(view(), q), view, propose); err != nil {
					return err
				}
			}
		}
	}
	if len(p.Lost) == 0 {
		return propose(ctx, meta.Recovered(p.Term))
	}
	var errs []error
	for _, id := range p.Lost {
		if !view().IsForgotten(mq.NodeID(id)) {
			errs = append(errs, propose(ctx, view().ForgetNode(mq.NodeID(id))...))
		}
	}
	return errors.Join(errs...)
}

// Done reports whether Finish has nothing more to do, here or on another node. It looks for the last step
// of Finish: the removal of the lost nodes, or a note in the metadata if there are none.
func (p *Plan) Done(v *meta.View) bool {
	if len(p.Lost) == 0 {
		return v.IsRecovered(p.Term) || !slices.ContainsFunc(p.Groups, func(o Outcome) bool { return o.Gone || o.Alone != "" })
	}
	return !slices.ContainsFunc(p.Lost, func(id string) bool { return !v.IsForgotten(mq.NodeID(id)) })
}
