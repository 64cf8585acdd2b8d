package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// askMemberMax is how long a group's leader may take to say who is a member.
	askMemberMax = time.Second
	// closedMax is how long a replica stays closed while the leader is asked once more.
	closedMax = 5 * time.Second
)

// Retire removes this node's replicas of groups that go on without it. The metadata say who should
// have one, but a group's leader says who still counts: it is asked before the replica is closed, and
// again when that can acknowledge nothing any more. Without a clear answer the replica opens again.
func (k *Keeper) Retire(ctx context.Context) error {
	v := k.broker.View()
	if len(k.givenUp()) == 0 && !slices.ContainsFunc(k.All(), func(g *raftgroup.Group) bool { return k.unwanted(v, mq.GroupID(g.ID())) }) {
		return nil
	}
	c, err := k.current(ctx)
	if err != nil {
		return err
	}
	return k.retire(ctx, c)
}

// unwanted reports whether the metadata give a group to other nodes.
func (k *Keeper) unwanted(v *meta.View, id mq.GroupID) bool {
	rec := v.Group(id)
	return rec != nil && !contains(*rec, k.cluster.ID())
}

func (k *Keeper) retire(ctx context.Context, c meta.Current) error {
	for _, group := range k.All() {
		id := mq.GroupID(group.ID())
		if !k.unwanted(c.View(), id) || !k.outside(ctx, id) {
			continue
		}
		k.closeForGood(ctx, group)
		over := time.Now().Add(closedMax)
		for !k.outside(ctx, id) {
			if time.Now().After(over) || !await.For(ctx, tryMemberAgain) {
				k.forget(id)
				k.tryOpen(id, time.Now())
				return ctx.Err()
			}
		}
		k.giveUp(id)
		k.forget(id)
	}
	var errs []error // what a full disk keeps from it is tried again in the next round
	for _, id := range k.givenUp() {
		if rec := c.View().Group(id); rec == nil || !contains(*rec, k.cluster.ID()) {
			errs = append(errs, k.removeReplica(id))
		}
	}
	return errors.Join(errs...)
}

// tryMemberAgain is the pause between two questions of a replica that is closed.
const tryMemberAgain = 100 * time.Millisecond

// giveUp notes that a closed replica is to be removed.
func (k *Keeper) giveUp(id mq.GroupID) {
	k.mu.Lock()
	k.given[id] = true
	k.mu.Unlock()
}

// givenUp are the replicas that are to be removed.
func (k *Keeper) givenUp() []mq.GroupID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.given))
}

// removeReplica deletes what is left of a replica that was given up, unless that was opened again.
func (k *Keeper) removeReplica(id mq.GroupID) error {
	k.mu.Lock()
	if !k.given[id] || k.opening[id] {
		k.mu.Unlock()
		return nil
	}
	k.opening[id] = true // nobody opens it before nothing of it is left
	k.mu.Unlock()
	_, err := k.segments(id) // which empties the folder
	if err == nil {
		err = k.cluster.LeaveGroup(uint64(id))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.opening, id)
	if err == nil {
		delete(k.given, id)
	}
	return err
}

// outside reports whether a group's leader says that this node is no member.
func (k *Keeper) outside(ctx context.Context, id mq.GroupID) bool {
	leader, _, ok := k.broker.Leader(id)
	if !ok || string(leader) == k.cluster.ID() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askMemberMax)
	defer cancel()
	answer, err := k.cluster.Call(ctx, string(leader), k.calls.Outside, binary.BigEndian.AppendUint64(nil, uint64(id)))
	return err == nil && len(answer) == 1 && answer[0] == 1
}

// OnOutside answers whether the one who asks is certainly no member of a group that this node leads. What
// counts is the newest configuration that is committed; a leader has applied those of all before it.
func (k *Keeper) OnOutside(_ context.Context, from string, req []byte) ([]byte, error) {
	if len(req) != 8 {
		return nil, errMalformed
	}
	group := k.Get(mq.GroupID(binary.BigEndian.Uint64(req)))
	if group == nil {
		return []byte{0}, nil
	}
	servers, index, err := group.Servers()
	if _, leads := group.Leading(); err != nil || !leads || !group.Lease() || index == 0 {
		return []byte{0}, nil
	}
	for _, s := range servers {
		if s.ID == from {
			return []byte{0}, nil
		}
	}
	return []byte{1}, nil
}
