package relocate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// stepTimeout is how long a step may take: longer than any election.
	stepTimeout = 30 * time.Second
	// pausedStepTimeout is how long each step may take while clients wait for the queue.
	pausedStepTimeout = 2 * time.Second
	// bytesPerSecond is how fast messages are copied while clients use the queue.
	bytesPerSecond = 64 << 20
	// maxFinalCopyBytes is how much may be left to copy while its clients wait, and maxCopyRounds how often
	// that is tried for a queue that grows as fast as it is copied.
	maxFinalCopyBytes = 1 << 20
	maxCopyRounds     = 20
	// finishRetryDelay is how soon it is tried again to say that a queue stays.
	finishRetryDelay = 200 * time.Millisecond
)

// Shard is a group's queues on the node that leads it.
type Shard interface {
	// Copy reads messages from seq on, and says where to go on. None says that there are no more.
	Copy(id mq.QueueID, seq mq.Seq) (messages []byte, next mq.Seq, err error)
	// Pause has a queue hand out nothing more, and GoOn ends that.
	Pause(id mq.QueueID) error
	GoOn(id mq.QueueID)
	// Leave ends the life of a queue there that is paused, and returns what is known of it besides
	// its messages.
	Leave(ctx context.Context, id mq.QueueID, attempt uint64) (state []byte, err error)
}

// Host is what a Regrouper asks of its node.
type Host interface {
	View() *meta.View
	// Current returns a View that has every change that was acknowledged before the call.
	Current(ctx context.Context) (meta.Current, error)
	// Propose returns when every live node has applied the changes.
	Propose(ctx context.Context, ops ...meta.Op) ([]meta.Result, error)
	// Leads returns this node's shard of a group that it leads, else nil.
	Leads(g mq.GroupID) Shard
}

// Regrouper takes queues away from the groups that its node leads.
type Regrouper struct {
	host  Host
	peers *peer.Peers
	slog  *slog.Logger
	ctx   context.Context // ends with the node
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu     sync.Mutex
	active map[mq.QueueID]*relocation
}

// relocation is that of one queue.
type relocation struct {
	to       mq.GroupID
	requests []peer.Request // who waits for its end
}

// New returns a Regrouper that has nothing to do.
func New(host Host, peers *peer.Peers, log *slog.Logger) *Regrouper {
	ctx, stop := context.WithCancel(context.Background())
	return &Regrouper{host: host, peers: peers, slog: log, ctx: ctx, stop: stop, active: map[mq.QueueID]*relocation{}}
}

// Close gives up what is under way, and waits for that: these queues stay where they are.
func (r *Regrouper) Close() {
	r.stop()
	r.wg.Wait()
}

// Serve answers a peer.CallRegroup once the queue is in the other group, or stays. The question may
// be asked again while it is under way.
func (r *Regrouper) Serve(a peer.Request, g mq.GroupID, p *fields.Reader) {
	id, to := mq.QueueID(p.Uint()), mq.GroupID(p.Uint())
	shard := r.host.Leads(g)
	switch {
	case p.Err() != nil:
		a.Fail(peer.ErrFrame)
		return
	case shard == nil:
		a.NotLead()
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.active[id]; w != nil {
		if w.to == to {
			w.requests = append(w.requests, a)
		} else {
			a.Fail(mq.Errorf(mq.PreconditionFailed, "the queue is already being moved to group %d", uint64(w.to)))
		}
		return
	}
	w := &relocation{to: to, requests: []peer.Request{a}}
	r.active[id] = w
	r.wg.Go(func() { r.run(id, g, w, shard) }) // ends with its steps, or with ctx
}

var (
	errDeleted   = mq.Errorf(mq.NotFound, "queue was deleted")
	errMoved     = errors.New("the queue is in another group")
	errCancelled = errors.New("another node cancelled the move")
)

// run takes a queue to another group, and tells who waits for that.
func (r *Regrouper) run(id mq.QueueID, from mq.GroupID, w *relocation, s Shard) {
	q, err := r.begin(id, from, w.to)
	if q != nil {
		err = r.relocate(q, s)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.active, id)
	for _, a := range w.requests {
		switch {
		case err == nil:
			a.OK(nil)
		case errors.Is(err, errMoved):
			a.TryAgain() // the requester looks the group up again
		default:
			a.Fail(err)
		}
	}
}

// begin opens an attempt to move a queue between two groups, and returns the record that has it.
// It returns nil and no error if the queue is in its new group already.
func (r *Regrouper) begin(id mq.QueueID, from, to mq.GroupID) (*meta.Queue, error) {
	current, err := r.host.Current(r.ctx)
	if err != nil {
		return nil, err
	}
	q, err := queueToMove(current.View(), id, from, to)
	if q == nil {
		return nil, err
	}
	result, err := r.host.Propose(r.ctx, current.LeaveOp(q, to))
	if err != nil {
		return nil, err
	}
	// Another move may have come first. A queue cannot change its group during an attempt, so the
	// record that has the attempt is right about both groups, however old this node's View is. The
	// leader of the right group adopts or ends an attempt that was opened for it by mistake.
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

// queueToMove returns a queue that is in the source group; nil and no error if it is in the target.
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

// relocate is the attempt that q has. The metadata alone say whether the queue has gone: after any
// error, and any crash, it is in one group and whole.
func (r *Regrouper) relocate(q *meta.Queue, s Shard) error {
	t := &relocationAttempt{r: r, queue: q.ID, from: q.Group, to: q.Leaving.To, attempt: q.Leaving.Attempt, shard: s}
	err := t.transfer()
	switch moved := r.finish(t, err != nil); {
	case moved: // also if the answer that said so was lost
		r.slog.Info("queue moved to another Raft group", "vhost", q.VHost, "queue", q.Name, "from", uint64(t.from), "to", uint64(t.to), "clients_waited", time.Since(t.pausedAt))
		return nil
	case r.host.View().QueueByID(q.ID) == nil:
		return errDeleted
	}
	err = cmp.Or(err, errCancelled)
	if r.ctx.Err() == nil {
		r.slog.Warn("failed to move a queue to another Raft group", "vhost", q.VHost, "queue", q.Name, "group", uint64(q.Group), "err", err)
	}
	return err
}

// finish says where the queue is, or finds out, and reports whether it has gone.
func (r *Regrouper) finish(t *relocationAttempt, stays bool) (moved bool) {
	for r.ctx.Err() == nil {
		if q := r.host.View().QueueByID(t.queue); q == nil || q.Leaving == nil || q.Leaving.Attempt != t.attempt {
			return q != nil && q.Group == t.to
		}
		_, err := r.host.Propose(r.ctx, meta.QueueRegroup{ID: t.queue, Attempt: t.attempt, Stays: stays})
		stays = stays || err != nil // whichever was first is right
		if err != nil {
			t.sleep(finishRetryDelay)
		}
	}
	return false
}

// EndAbandoned says that queues stay whose way nobody here goes on with: another node led their
// group and has ended, or does not lead it any more. Call it every second or so.
func (r *Regrouper) EndAbandoned(ctx context.Context) error {
	v := r.host.View()
	for _, g := range v.Groups() {
		if r.host.Leads(g.ID) == nil {
			continue
		}
		for q := range v.LeavingOf(g.ID) {
			r.mu.Lock()
			ours := r.active[q.ID] != nil
			r.mu.Unlock()
			if ours {
				continue
			}
			if _, err := r.host.Propose(ctx, meta.QueueRegroup{ID: q.ID, Attempt: q.Leaving.Attempt, Stays: true}); err != nil {
				return fmt.Errorf("finish moving a queue to another group: %w", err)
			}
		}
	}
	return nil
}

// relocationAttempt is one attempt.
type relocationAttempt struct {
	r        *Regrouper
	queue    mq.QueueID
	from, to mq.GroupID
	attempt  uint64
	shard    Shard
	next     mq.Seq    // the first message that has not been copied
	pausedAt time.Time // since when clients wait
}
