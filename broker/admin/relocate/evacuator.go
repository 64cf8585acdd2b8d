package relocate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/sortby"
	"warren/mq"
)

const (
	// parallelMoves is the number of queues that are evacuated at the same time. Their metadata operations
	// share commits.
	parallelMoves = 16
	// stopTimeout limits the evacuation of a stopping node. Declares wait meanwhile, so it is less than
	// peer.ChangeWait.
	stopTimeout = 10 * time.Second
	// stopCopyTimeout is the part of stopTimeout in which ready messages are copied.
	stopCopyTimeout = 6 * time.Second
	// stopPollInterval is how often a stopping node looks for queues to move.
	stopPollInterval = 20 * time.Millisecond
	// stopRetryDelay is how long a stopping node waits after a move has failed.
	stopRetryDelay = 250 * time.Millisecond
)

var (
	errLowOnMemory = errors.New("the destination node has a memory alarm")
	errCopyTimeout = errors.New("the messages were not copied in time")
	errRevived     = errors.New("the node has left maintenance mode")
)

// SharedQueue is a transient queue that clients of other nodes use.
type SharedQueue struct {
	Record   *meta.Queue
	Users    []mq.NodeID // the other nodes, those with consumers first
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

// Drain makes one attempt to move each queue, if this node is in maintenance mode. It discards no message,
// because the node may be revived. It reports whether all attempts succeeded.
func (e Evacuator) Drain(ctx context.Context) bool {
	checkDrained := func() error {
		if !e.Relocator.host.View().InMaintenance(e.Relocator.peers.Self()) {
			return errRevived
		}
		return ctx.Err()
	}
	if checkDrained() != nil {
		return true
	}
	moves := slices.DeleteFunc(e.plan(), func(m evacuation) bool { return e.LowOnMemory(m.to) })
	return e.moveAll(ctx, moves, func(m evacuation) Shard {
		if checkDrained() != nil {
			return nil
		}
		return &limitedSource{Shard: e.Shard, check: func() error { return cmp.Or(checkDrained(), e.checkMemory(m.to)) }}
	})
}

// Stop moves the queues of a stopping node. It returns when clientsClosed is closed and no queue is left to
// move, or after stopTimeout. If a queue's ready messages cannot be copied, Stop purges them and moves the
// rest of the queue: those messages would end with this node anyway.
func (e Evacuator) Stop(clientsClosed <-chan struct{}) {
	ctx, cancel := context.WithTimeout(e.Relocator.ctx, stopTimeout)
	defer cancel()
	copyDeadline := time.Now().Add(stopCopyTimeout)
	source := func(m evacuation) Shard {
		check := func() error {
			if time.Now().After(copyDeadline) {
				return errCopyTimeout
			}
			return e.checkMemory(m.to)
		}
		return &limitedSource{Shard: e.Shard, check: check, purge: func(reason error) error { return e.purge(ctx, m.Record, reason) }}
	}
	for ctx.Err() == nil {
		moves := e.plan()
		if clientsClosed != nil {
			// At the destination, the end of this node's consumer would delete a queue that was just redeclared.
			moves = slices.DeleteFunc(moves, func(m evacuation) bool { return m.Record.AutoDelete && m.UsedHere })
		} else if len(moves) == 0 {
			return
		}
		delay := stopPollInterval
		if !e.moveAll(ctx, moves, source) {
			delay = stopRetryDelay
		} else if len(moves) > 0 {
			continue
		}
		select {
		case <-clientsClosed:
			clientsClosed = nil
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	if left := len(e.plan()); left > 0 {
		e.Relocator.slog.Warn("timed out moving transient queues to other nodes; they end with this node", "queues", left)
	}
}

// plan returns the queues that have a destination, the shortest first. It needs no Current, because a move
// loses nothing, and the metadata refuse a destination that has ended.
func (e Evacuator) plan() (moves []evacuation) {
	v := e.Relocator.host.View()
	if v.Level() < meta.LevelEvacuation {
		return nil
	}
	connected := e.Relocator.peers.Peers()
	for _, q := range e.Shard.SharedQueues() {
		if to := e.chooseDestination(v, q, connected); to != 0 {
			moves = append(moves, evacuation{q, to})
		}
	}
	sortby.Func(moves, func(a, b evacuation) int { return cmp.Compare(a.Ready, b.Ready) })
	return moves
}

// chooseDestination returns the in-memory group of a node that uses q and serves clients, or 0. It prefers a
// node without a memory alarm.
func (e Evacuator) chooseDestination(v *meta.View, q SharedQueue, connected []mq.NodeID) (to mq.GroupID) {
	if open := q.Record.Leaving; open != nil {
		return open.To // no other attempt can begin before this one has ended
	}
	for _, node := range q.Users {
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

// purge removes the ready messages of a queue. The request names this node's group, so it cannot reach a queue
// that has moved.
func (e Evacuator) purge(ctx context.Context, q *meta.Queue, reason error) error {
	response, err := e.Relocator.peers.CallLeader(ctx, peer.CallPurge, q.Group, fields.AppendUint(nil, uint64(q.ID)))
	if p := fields.Read(response); err == nil {
		e.Relocator.slog.Warn("purged a transient queue to move it to another node", "vhost", q.VHost, "queue", q.Name, "messages", p.Uint(), "reason", reason)
	}
	return err
}

// limitedSource is a Shard that copies messages only while check succeeds. The limit ends when the queue is
// paused or purged, because few messages remain then.
type limitedSource struct {
	Shard
	check     func() error
	purge     func(reason error) error // if set, a queue that cannot be copied is purged, and its move continues
	unlimited bool
}

// Copy implements Shard.
func (s *limitedSource) Copy(id mq.QueueID, seq mq.Seq) (messages []byte, next mq.Seq, err error) {
	messages, next, err = s.Shard.Copy(id, seq)
	if s.unlimited {
		return messages, next, err
	}
	if len(messages) > 0 {
		err = s.check()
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
