package relocate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"warren/fsm/meta"
	"warren/mq"
)

// parallelMoves is the number of queues that are evacuated at the same time. Their metadata operations share
// commits.
const parallelMoves = 16

var (
	errLowOnMemory = errors.New("the destination node has a memory alarm")
	errRevived     = errors.New("the node has left maintenance mode")
)

// SharedQueue is a transient queue that clients of other nodes use, or may use.
type SharedQueue struct {
	Record   *meta.Queue
	Users    []mq.NodeID // the other nodes that are known to use it, those with consumers first
	AnyNode  bool        // clients of any other node may need it too
	UsedHere bool        // a client of this node consumes from the queue, or holds one of its messages
	Ready    uint64
}

// TransientShard is this node's in-memory group.
type TransientShard interface {
	Shard
	SharedQueues() []SharedQueue
}

// Evacuator moves the transient queues that clients of other nodes use to one of those nodes, so that the
// queues outlive this node. Each move is an ordinary relocation between two in-memory groups. A queue whose
// move fails stays here.
type Evacuator struct {
	Relocator *Relocator
	Shard     TransientShard
	// LowOnMemory reports whether the leader of a group has a memory alarm.
	LowOnMemory func(mq.GroupID) bool
}

// evacuation is the pending move of one queue.
type evacuation struct {
	SharedQueue
	to mq.GroupID
}

// Drain makes one attempt to move each queue, if this node is in maintenance mode. That includes the queues whose
// clients reconnect to other nodes meanwhile. It discards no message, because the node may be revived. It reports
// whether all attempts succeeded.
func (e Evacuator) Drain(ctx context.Context) bool {
	checkDrained := func() error {
		if !e.Relocator.host.View().InMaintenance(e.Relocator.peers.Self()) {
			return errRevived
		}
		return ctx.Err()
	}
	source := func(m evacuation) Shard {
		if checkDrained() != nil {
			return nil
		}
		return &limitedSource{Shard: e.Shard, check: func(int) error { return cmp.Or(checkDrained(), e.checkMemory(m.to)) }}
	}

	allMoved, attempted := true, map[mq.QueueID]bool{}
	for checkDrained() == nil {
		moves := slices.DeleteFunc(e.plan(), func(m evacuation) bool { return attempted[m.Record.ID] || e.LowOnMemory(m.to) })
		if len(moves) == 0 {
			break
		}

		for _, m := range moves {
			attempted[m.Record.ID] = true
		}
		allMoved = e.moveAll(ctx, moves, source) && allMoved
	}
	return allMoved
}

// CountUnmoved returns how many queues are still here, although another node could take them.
func (e Evacuator) CountUnmoved() int { return len(e.plan()) }

// plan returns the queues that have a destination, the shortest first. It needs no Current, because a move
// loses nothing, and the metadata refuse a destination that has ended.
func (e Evacuator) plan() (moves []evacuation) {
	v := e.Relocator.host.View()
	connected := e.Relocator.peers.Peers()
	for _, q := range e.Shard.SharedQueues() {
		if to := e.chooseDestination(v, q, connected); to != 0 {
			moves = append(moves, evacuation{q, to})
		}
	}
	slices.SortFunc(moves, func(a, b evacuation) int { return cmp.Compare(a.Ready, b.Ready) })
	return moves
}

// chooseDestination returns the in-memory group of a node that may use q and serves clients, or 0. It prefers
// a node without a memory alarm, and then a known user.
func (e Evacuator) chooseDestination(v *meta.View, q SharedQueue, connected []mq.NodeID) (to mq.GroupID) {
	if open := q.Record.Leaving; open != nil {
		return open.To // no other attempt can begin before this one has ended
	}
	candidates := q.Users
	if q.AnyNode {
		for _, n := range v.Nodes() {
			if n.ID != e.Relocator.peers.Self() {
				candidates = append(candidates, n.ID)
			}
		}
	}
	for _, node := range candidates {
		incarnation, running := v.Incarnation(node)
		if !running || v.InMaintenance(node) || !slices.Contains(connected, node) {
			continue
		}
		if to = mq.LocalGroup(incarnation); !e.LowOnMemory(to) {
			break
		}
	}
	return to
}

// moveAll attempts each move for which source returns a Shard, and reports whether none failed.
func (e Evacuator) moveAll(ctx context.Context, moves []evacuation, source func(evacuation) Shard) bool {
	errs, slots := make([]error, len(moves)), make(chan struct{}, parallelMoves)
	var wg sync.WaitGroup
	for i, m := range moves {
		slots <- struct{}{}
		wg.Go(func() { // ends with ctx
			defer func() { <-slots }()
			if s := source(m); s != nil && ctx.Err() == nil {
				errs[i] = e.Relocator.moveAndWait(ctx, m.Record.ID, m.Record.Group, m.to, s)
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...) == nil
}

func (e Evacuator) checkMemory(to mq.GroupID) error {
	if e.LowOnMemory(to) {
		return errLowOnMemory
	}
	return nil
}

// limitedSource is a Shard that copies messages only while check succeeds. The limit ends when the queue is
// paused or purged, because few messages remain then.
type limitedSource struct {
	Shard
	check     func(bytes int) error    // bytes includes the messages that are about to be copied
	purge     func(reason error) error // if set, a queue that cannot be copied is purged, and its move continues
	bytes     int
	unlimited bool
}

// Copy implements Shard.
func (s *limitedSource) Copy(id mq.QueueID, seq mq.Seq) (messages []byte, next mq.Seq, err error) {
	messages, next, err = s.Shard.Copy(id, seq)
	if s.unlimited {
		return messages, next, err
	}
	if len(messages) > 0 {
		s.bytes += len(messages)
		err = s.check(s.bytes)
	}
	if err == nil || s.purge == nil {
		return messages, next, err
	}
	if err := s.purge(err); err != nil {
		return nil, 0, err
	}
	s.unlimited = true
	return s.Shard.Copy(id, seq)
}

// Pause implements Shard.
func (s *limitedSource) Pause(id mq.QueueID) error {
	s.unlimited = true
	return s.Shard.Pause(id)
}
