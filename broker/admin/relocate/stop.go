package relocate

import (
	"context"
	"errors"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// stopTimeout limits the evacuation of a stopping node. Declares wait meanwhile, so it is less than
	// peer.ChangeWait.
	stopTimeout = 10 * time.Second
	// stopCopyTimeout is the part of stopTimeout in which the ready messages of large queues are copied.
	stopCopyTimeout = 6 * time.Second
	// smallQueueBytes is the size below which a queue is exempt from stopCopyTimeout. It is copied in one step,
	// which takes about as long as a purge.
	smallQueueBytes = 1 << 20
	// stopPollInterval is how often a stopping node looks for queues to move.
	stopPollInterval = 20 * time.Millisecond
	// stopRetryDelay is how long a stopping node waits before it repeats a move that has failed.
	stopRetryDelay = 250 * time.Millisecond
)

var errCopyTimeout = errors.New("the messages were not copied in time")

// finalEvacuation is the state of Evacuator.Stop. Only the goroutine of Stop changes it.
type finalEvacuation struct {
	Evacuator
	copyDeadline time.Time
	pending      []evacuation // from the latest plan, and not yet started
	running      int
	results      chan moveResult // cap parallelMoves
	queues       map[mq.QueueID]moveState
}

// moveState records the attempts to move one queue.
type moveState struct {
	running, moved bool
	retryAt        time.Time
}

type moveResult struct {
	queue mq.QueueID
	err   error
}

// Stop moves the queues of a stopping node. It returns when clientsClosed is closed and no queue is left to
// move, or after stopTimeout. If a queue's ready messages cannot be copied, Stop purges them and moves the
// rest of the queue: those messages would end with this node anyway. Stop plans again while moves run, so a
// slow move delays no other.
func (e Evacuator) Stop(clientsClosed <-chan struct{}) {
	ctx, cancel := context.WithTimeout(e.Relocator.ctx, stopTimeout)
	defer cancel()
	f := &finalEvacuation{
		Evacuator: e, copyDeadline: time.Now().Add(stopCopyTimeout),
		results: make(chan moveResult, parallelMoves), queues: map[mq.QueueID]moveState{},
	}
	poll := time.NewTimer(0)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
			f.pending = f.remaining(clientsClosed != nil)
			if clientsClosed == nil && len(f.pending) == 0 && f.running == 0 {
				return
			}
			poll.Reset(stopPollInterval)
		case r := <-f.results:
			f.recordResult(r)
		case <-clientsClosed:
			clientsClosed = nil
			poll.Reset(0)
		case <-ctx.Done():
			if left := len(f.remaining(false)); left > 0 {
				e.Relocator.slog.Warn("timed out moving transient queues to other nodes; they end with this node", "queues", left)
			}
			for f.running > 0 { // so that no move starts after the Relocator is closed
				f.recordResult(<-f.results)
			}
			return
		}
		f.startMoves(ctx)
	}
}

// remaining returns the queues that should move now.
func (f *finalEvacuation) remaining(hasClients bool) []evacuation {
	return slices.DeleteFunc(f.plan(), func(m evacuation) bool {
		if f.queues[m.Record.ID].moved && len(m.Users) == 0 {
			return true // another stopping node has sent it back, and would do so again
		}
		// At the destination, the end of this node's consumer would delete a queue that was just redeclared.
		return hasClients && m.Record.AutoDelete && m.UsedHere
	})
}

// startMoves starts pending moves, up to parallelMoves. A queue that it skips is in the next plan.
func (f *finalEvacuation) startMoves(ctx context.Context) {
	for ; len(f.pending) > 0 && f.running < parallelMoves && ctx.Err() == nil; f.pending = f.pending[1:] {
		m := f.pending[0]
		state := f.queues[m.Record.ID]
		if state.running || time.Now().Before(state.retryAt) {
			continue
		}
		state.running = true
		f.queues[m.Record.ID] = state
		f.running++
		go func() { // ends with ctx
			f.results <- moveResult{m.Record.ID, f.Relocator.moveAndWait(ctx, m.Record.ID, m.Record.Group, m.to, f.source(ctx, m))}
		}()
	}
}

// recordResult ends a move. The delay also follows a success, because pending may still list the queue.
func (f *finalEvacuation) recordResult(r moveResult) {
	f.running--
	f.queues[r.queue] = moveState{moved: f.queues[r.queue].moved || r.err == nil, retryAt: time.Now().Add(stopRetryDelay)}
}

// source returns the Shard for one move.
func (f *finalEvacuation) source(ctx context.Context, m evacuation) Shard {
	check := func(bytes int) error {
		if bytes >= smallQueueBytes && time.Now().After(f.copyDeadline) {
			return errCopyTimeout
		}
		return f.checkMemory(m.to)
	}
	return &limitedSource{Shard: f.Shard, check: check, purge: func(reason error) error { return f.purge(ctx, m.Record, reason) }}
}

// purge removes the ready messages of a queue. The request names this node's group, so it cannot reach a queue
// that has moved.
func (e Evacuator) purge(ctx context.Context, q *meta.Queue, reason error) error {
	count, err := peer.CallPurge.Send(ctx, e.Relocator.peers.ToQueue(q.ID, peer.In(q.Group), nil), nil)
	if err == nil {
		e.Relocator.slog.Warn("purged a transient queue to move it to another node", "vhost", q.VHost, "queue", q.Name, "messages", count, "reason", reason)
	}
	return err
}
