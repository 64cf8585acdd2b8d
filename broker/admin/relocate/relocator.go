package relocate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"warren/broker/outbox/blocking"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// stepTimeout limits the commit of one step. It is longer than any election.
	stepTimeout = 30 * time.Second
	// pausedStepTimeout replaces stepTimeout while the queue's clients are paused.
	pausedStepTimeout = 2 * time.Second
	// bytesPerSecond limits the copy rate while clients use the queue.
	bytesPerSecond = 64 << 20
	// maxFinalCopyBytes is how much may remain to be copied while clients are paused.
	maxFinalCopyBytes = 1 << 20
	// A move gives up after so many intervals in a row in which its copy has not gained on the publishers. A burst, or a
	// wait for freed space, costs only one or two.
	catchUpInterval, futileChecksMax = time.Minute, 5
	// freeingPoll is how often a copy looks whether the disks have freed space.
	freeingPoll = 20 * time.Millisecond
	// finishRetryDelay is the delay before the outcome is proposed again.
	finishRetryDelay = 200 * time.Millisecond
)

// Shard is the leader's replica of the source group.
type Shard interface {
	// Copy returns encoded messages from seq on, and the position to continue from. An empty result marks the
	// end.
	Copy(id mq.QueueID, seq mq.Seq) (messages []byte, next mq.Seq, err error)
	// CopyBytes returns the size of all that Copy returns from seq on.
	CopyBytes(id mq.QueueID, seq mq.Seq) int64
	// Pause stops a queue's deliveries, and Unpause resumes them.
	Pause(id mq.QueueID) error
	Unpause(id mq.QueueID)
	// Leave closes a paused queue in this group, and returns its state apart from the messages.
	Leave(ctx context.Context, id mq.QueueID, attempt uint64) (state []byte, err error)
	Undelivered(id mq.QueueID, attempt uint64) peer.Undelivered
}

// Host is the interface to the Relocator's node.
type Host interface {
	View() *meta.View
	// Current returns a View that has every change that was acknowledged before the call.
	Current(ctx context.Context) (meta.Current, error)
	// Propose returns when every live node has applied the changes.
	Propose(ctx context.Context, ops ...meta.Op) ([]meta.Result, error)
	// Leads returns this node's shard of a group if it is the leader, and nil otherwise.
	Leads(g mq.GroupID) Shard
}

// Relocator moves queues out of the groups that its node leads.
type Relocator struct {
	host  Host
	peers *peer.Peers
	disks *blocking.Table
	slog  *slog.Logger
	ctx   context.Context // ends with the node
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu     sync.Mutex
	active map[mq.QueueID]*relocation
}

type relocation struct {
	to       mq.GroupID
	requests []peer.Request // waiting for the outcome
	done     chan error     // cap 1: receives the outcome; may be nil
}

// New returns an idle Relocator.
func New(host Host, peers *peer.Peers, disks *blocking.Table, log *slog.Logger) *Relocator {
	ctx, stop := context.WithCancel(context.Background())
	return &Relocator{host: host, peers: peers, disks: disks, slog: log, ctx: ctx, stop: stop, active: map[mq.QueueID]*relocation{}}
}

// Close aborts the relocations in progress and waits for them. Their queues stay in the source group.
func (r *Relocator) Close() {
	r.stop()
	r.wg.Wait()
}

// Register adds the handler of peer.CallRelocate.
func (r *Relocator) Register(t *peer.Handlers) { t.Add(peer.CallRelocate, r.serve) }

func (r *Relocator) serve(req peer.Request, request peer.Relocate) {
	id, g, to := request.Queue, req.Group, request.To
	shard := r.host.Leads(g)
	if shard == nil {
		req.NotLeader()
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if existing := r.active[id]; existing != nil {
		if existing.to == to {
			existing.requests = append(existing.requests, req)
		} else {
			req.Fail(mq.Errorf(mq.PreconditionFailed, "the queue is already being moved to group %d", uint64(existing.to)))
		}
		return
	}
	move := &relocation{to: to, requests: []peer.Request{req}}
	r.active[id] = move
	r.wg.Go(func() { r.run(id, g, move, shard) }) // ends with its steps, or with ctx
}

// moveAndWait relocates a queue out of a group that this node leads. If ctx ends first, the relocation
// continues.
func (r *Relocator) moveAndWait(ctx context.Context, id mq.QueueID, from, to mq.GroupID, s Shard) error {
	move := &relocation{to: to, done: make(chan error, 1)}
	r.mu.Lock()
	if r.active[id] != nil {
		r.mu.Unlock()
		return errMoving
	}
	r.active[id] = move
	r.wg.Go(func() { r.run(id, from, move, s) }) // ends with its steps, or with r.ctx
	r.mu.Unlock()
	select {
	case err := <-move.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

var (
	errMoving    = errors.New("the queue is already being moved")
	errDeleted   = mq.Errorf(mq.NotFound, "queue was deleted")
	errMoved     = errors.New("the queue is in another group")
	errCancelled = errors.New("another node cancelled the move")
)

// run relocates a queue and responds to the waiting requests.
func (r *Relocator) run(id mq.QueueID, from mq.GroupID, move *relocation, s Shard) {
	q, err := r.beginAttempt(id, from, move.to, s)
	if q != nil {
		err = r.relocate(q, s)
	}
	r.disks.Release(id)

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.active, id)
	if move.done != nil {
		move.done <- err
	}
	for _, req := range move.requests {
		switch {
		case err == nil:
			req.Done()
		case errors.Is(err, errMoved):
			req.TryAgain() // the requester looks the group up again
		default:
			req.Fail(err)
		}
	}
}

// beginAttempt opens an attempt to move a queue between two groups, and returns the queue's record with that
// attempt. It returns nil and no error if the queue is already in the target group.
func (r *Relocator) beginAttempt(id mq.QueueID, from, to mq.GroupID, s Shard) (*meta.Queue, error) {
	current, err := r.host.Current(r.ctx)
	if err != nil {
		return nil, err
	}
	q, err := queueToMove(current.View(), id, from, to)
	if q == nil {
		return nil, err
	}
	if err := r.reserve(id, to, s.CopyBytes(id, 0)); err != nil {
		return nil, err
	}
	result, err := r.host.Propose(r.ctx, current.LeaveOp(q, to))
	if err != nil {
		return nil, err
	}
	// Another move may have come first, so check the queue again. A queue cannot change its group during an
	// attempt, so a record that has the attempt names the right source and target, however old this node's
	// View is. If the attempt was opened by mistake, the leader of the actual source group adopts or ends it.
	if q, err = queueToMove(r.host.View(), id, from, to); q == nil {
		return nil, err
	}
	if err := result[0].Error(); err != nil {
		return nil, err
	}
	if q.Leaving == nil || q.Leaving.To != to {
		return nil, errCancelled
	}
	return q, nil
}

// reserve sets the disk space that a move still needs.
func (r *Relocator) reserve(id mq.QueueID, to mq.GroupID, bytes int64) error {
	if err := r.disks.Reserve(id, to, bytes); err != nil {
		return mq.Errorf(mq.PreconditionFailed, "the queue stays where it is, because %v. Shorten the queue, or enlarge the disk", err)
	}
	return nil
}

// queueToMove returns the queue if it is in the source group, and nil without an error if it is in the
// target.
func queueToMove(v *meta.View, id mq.QueueID, from, to mq.GroupID) (*meta.Queue, error) {
	switch q := v.QueueByID(id); {
	case q == nil:
		return nil, errDeleted
	case q.Group == to:
		return nil, nil
	case q.Group != from:
		return nil, errMoved
	default:
		return q, nil
	}
}

// relocate executes q's open attempt. The metadata alone determines the outcome: after any error or crash,
// the queue is complete in exactly one group.
func (r *Relocator) relocate(q *meta.Queue, s Shard) error {
	t := &relocationAttempt{relocator: r, queue: q.ID, from: q.Group, to: q.Leaving.To, attempt: q.Leaving.Attempt, shard: s}
	err := t.transferQueue()
	switch moved := r.finishAttempt(t, err != nil); {
	case moved: // the move succeeded, even if a response was lost
		r.slog.Info("queue moved to another group", "vhost", q.VHost, "queue", q.Name, "from", uint64(t.from), "to", uint64(t.to), "clients_waited", time.Since(t.pausedAt))
		return nil
	case r.host.View().QueueByID(q.ID) == nil:
		return errDeleted
	}
	err = cmp.Or(err, errCancelled)
	if r.ctx.Err() == nil {
		r.slog.Warn("failed to move a queue to another group", "vhost", q.VHost, "queue", q.Name, "group", uint64(q.Group), "err", err)
	}
	return err
}

// finishAttempt commits the attempt's outcome unless one is already recorded, and reports whether the queue moved.
func (r *Relocator) finishAttempt(t *relocationAttempt, abort bool) (moved bool) {
	for r.ctx.Err() == nil {
		if q := r.host.View().QueueByID(t.queue); q == nil || q.Leaving == nil || q.Leaving.Attempt != t.attempt {
			return q != nil && q.Group == t.to
		}
		if r.host.View().IsPassive() {
			return false // the metadata refuses the outcome, and EndAbandoned ends the attempt on the next primary
		}
		outcome := meta.QueueRelocate{ID: t.queue, Attempt: t.attempt, Abort: abort}
		_, err := r.host.Propose(r.ctx, append([]meta.Op{outcome}, t.needs...)...)
		abort = abort || err != nil // the first proposal to commit wins
		if err != nil {
			t.sleep(finishRetryDelay)
		}
	}
	return false
}

// EndAbandoned cancels the open attempts of groups led here that this node is not running, because an earlier
// leader started them. It should be called about once per second.
func (r *Relocator) EndAbandoned(ctx context.Context) error {
	v := r.host.View()
	for _, g := range append(v.Groups(), meta.Group{ID: mq.LocalGroup(r.peers.IncarnationID())}) {
		if r.host.Leads(g.ID) == nil {
			continue
		}
		for q := range v.RelocatingQueuesOf(g.ID) {
			r.mu.Lock()
			runningHere := r.active[q.ID] != nil
			r.mu.Unlock()
			if runningHere {
				continue
			}
			if _, err := r.host.Propose(ctx, meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt, Abort: true}); err != nil {
				return fmt.Errorf("finish moving a queue to another group: %w", err)
			}
		}
	}
	return nil
}

type relocationAttempt struct {
	relocator *Relocator
	queue     mq.QueueID
	from, to  mq.GroupID
	attempt   uint64
	shard     Shard
	nextSeq   mq.Seq    // the first message that has not been copied
	pausedAt  time.Time // when the clients were paused
	needs     []meta.Op // record the steps on which the outcome relies
}
