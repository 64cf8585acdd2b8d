package groups

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"warren/cluster/placement"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// LeaderHoldDown is how long a leadership is left where an election put it, and
	// how long a node has to be connected without a break before it is given one:
	// whoever comes and goes would take the queues along.
	LeaderHoldDown = 5 * time.Second
	// transferMax is how long one leadership may take to change hands.
	transferMax = 2 * time.Second
	// heirsMax is how long the others may take to say whether they could lead a group.
	heirsMax = time.Second
)

// Balance hands one leadership to a node that leads too little, if this node
// leads too much.
func (k *Keeper) Balance(ctx context.Context) {
	v := k.broker.View() // an old one costs a needless transfer at worst
	for _, m := range placement.Plan(k.nodes(v), k.placed(v), replication) {
		group := k.Get(mq.GroupID(m.Group))
		if m.Kind != placement.Transfer || group == nil {
			continue
		}
		if _, leading := group.Leading(); !leading || group.LedFor() < LeaderHoldDown || !slices.Contains(k.votersBut(group), m.To) {
			continue
		}
		if k.cluster.ConnectedFor(m.To) < LeaderHoldDown || !k.canLead(ctx, group, m.To) {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, transferMax)
		err := group.TransferTo(ctx, m.To)
		cancel()
		if err != nil && !errors.Is(err, raftgroup.ErrTransferTried) {
			k.slog.Info("leadership not handed over", "group", m.Group, "to", m.To, "err", err)
		}
		return
	}
}

// canLead is whether a node could lead a group at once. The group's queues
// wait for as long as the new leader lacks entries of theirs, or of the
// metadata. A damaged replica does not answer.
func (k *Keeper) canLead(ctx context.Context, group *raftgroup.Group, id string) bool {
	metadata := k.Get(Metadata)
	return metadata != nil && k.caughtUp(ctx, group, id) && k.caughtUp(ctx, metadata, id)
}

// Abdicate hands over the leaderships of damaged replicas, and of a node in maintenance, to
// whole replicas of others only. Those go on until somebody else leads: most of what they had
// they still have. It reports whether there is nothing more to hand over to anybody.
func (k *Keeper) Abdicate(ctx context.Context) (done bool) {
	done = true
	rests := k.Resting(k.cluster.ID())
	turn := 0
	for _, group := range k.All() {
		if _, leading := group.Leading(); leading && (rests || k.Damage(mq.GroupID(group.ID())) != nil) {
			ctx, cancel := context.WithTimeout(ctx, transferMax)
			h := k.heirs(ctx, group, turn)
			turn++
			able := k.awake(h.ready)
			if len(able) == 0 {
				able = k.awake(h.whole)
			}
			if len(able) > 0 {
				done = false // until it is seen not to lead
				k.handOverOne(ctx, group, able)
			}
			cancel()
		}
	}
	return done
}

// HandOver offers every leadership to another node before this one stops, to
// the nodes by turns.
func (k *Keeper) HandOver(ctx context.Context) {
	var work sync.WaitGroup
	turn := 0
	for _, group := range k.All() {
		if _, leading := group.Leading(); leading {
			mine := turn
			turn++
			work.Go(func() {
				h := k.heirs(ctx, group, mine)
				k.handOverOne(ctx, group, slices.Concat(k.awake(h.ready), h.ready, k.awake(h.whole), h.whole, h.others))
			})
		}
	}
	work.Wait()
}

// heirs are the other voters of a group that can be reached.
type heirs struct {
	ready  []string // could lead at once; whoever is still catching up has clients wait for nothing
	whole  []string // say that their replica is whole, though it may be behind
	others []string // do not say so, or cannot
}

// heirs asks all of them side by side, for heirsMax. Which comes first goes by turns, so that nobody gets all that
// this node leads.
func (k *Keeper) heirs(ctx context.Context, group *raftgroup.Group, turn int) (h heirs) {
	ctx, cancel := context.WithTimeout(ctx, heirsMax)
	defer cancel()
	all := slices.Sorted(slices.Values(k.votersBut(group)))
	if len(all) > 0 {
		first := turn % len(all)
		all = slices.Concat(all[first:], all[:first])
	}
	var asked sync.WaitGroup
	asked.Go(func() { h.ready = those(all, func(id string) bool { return k.canLead(ctx, group, id) }) })
	asked.Go(func() { h.whole = those(all, func(id string) bool { return k.cluster.Whole(ctx, id, group.ID()) }) })
	asked.Wait()
	h.others = slices.DeleteFunc(all, func(id string) bool { return slices.Contains(h.whole, id) })
	return h
}

func (k *Keeper) handOverOne(ctx context.Context, group *raftgroup.Group, heirs []string) {
	for _, heir := range heirs {
		err := group.HandOver(ctx, heir)
		if err == nil || ctx.Err() != nil {
			return
		}
		if errors.Is(err, raftgroup.ErrTransferTried) {
			continue
		}
		k.slog.Info("leadership not handed over", "group", group.ID(), "to", heir, "err", err)
	}
}

// votersBut lists the other voters of a group that can be reached.
func (k *Keeper) votersBut(group *raftgroup.Group) (out []string) {
	servers, _, err := group.Servers()
	if err != nil {
		return nil
	}
	up := k.cluster.Peers()
	for _, s := range servers {
		if s.Voter && slices.Contains(up, s.ID) {
			out = append(out, s.ID)
		}
	}
	return out
}

// Leave ends this node's run, so that nobody waits for it.
func (k *Keeper) Leave(ctx context.Context) {
	run, ok := k.broker.View().Run(mq.NodeID(k.cluster.ID()))
	if !ok || len(k.cluster.Peers()) == 0 {
		return // nobody would hear
	}
	if err := k.Propose(ctx, meta.RunEnd{Run: run}); err != nil {
		k.slog.Info("session not ended, the others will find out", "err", err)
	}
}
