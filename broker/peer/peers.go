package peer

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

// Peers is what a node knows of the others, who leads which group among it, and how
// it asks them. Any number of goroutines may use it.
type Peers struct {
	Lane
	Lent *Bodies // by this node
	Flow *Flow

	isGroupGone func(mq.GroupID) bool // whether a group was the memory of an incarnation that has ended
	current     atomic.Pointer[incarnation]
	leaders     *leaderTable
	calls       *calls
	fetches     *fetchLimiter

	pieceBytes int // of a body that are fetched at once
}

// incarnation is one lifetime of this node in the cluster. Its id is zero before the node has registered.
type incarnation struct {
	number     uint32
	id         mq.IncarnationID
	superseded chan struct{} // closed when the next one begins
}

// New returns the peers that a lane leads to. gone reports whether a group was
// the memory of an incarnation that has ended.
func New(lane Lane, gone func(mq.GroupID) bool) *Peers {
	ps := &Peers{Lane: lane, Lent: newBodies(), isGroupGone: gone, leaders: newLeaderTable(), calls: newCalls(lane), fetches: newFetchLimiter(), pieceBytes: PieceBytes}
	ps.Flow = &Flow{calls: ps.calls}
	ps.current.Store(&incarnation{superseded: make(chan struct{})})
	return ps
}

// Tune lowers the size of fetched pieces. It must be called before the first fetch.
func (ps *Peers) Tune(l tuning.Limits) { ps.pieceBytes = tuning.Lower(l.PieceBytes, PieceBytes) }

// Begin notes that a new incarnation of this node has begun.
func (ps *Peers) Begin(number uint32, id mq.IncarnationID) {
	close(ps.current.Swap(&incarnation{number, id, make(chan struct{})}).superseded)
}

// AwaitIncarnation waits until this node has an incarnation. Nothing can be sent to a group before.
func (ps *Peers) AwaitIncarnation(ctx context.Context) error {
	for {
		r := ps.current.Load()
		if r.id != 0 {
			return nil
		}
		select {
		case <-r.superseded:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Leader is who leads a group, as far as this node has heard.
func (ps *Peers) Leader(g mq.GroupID) (k Leader, known bool) {
	k, known, _ = ps.leaders.lookup(g)
	return k, known
}

// Led lists the groups that a node leads.
func (ps *Peers) Led(by mq.NodeID) []mq.GroupID { return ps.leaders.groupsLedBy(by) }

// Newer reports whether an announcement of a leader is not older than what is known.
func (ps *Peers) Newer(g mq.GroupID, term uint64) bool { return ps.leaders.isCurrentTerm(g, term) }

// Leads takes such an announcement.
func (ps *Peers) Leads(g mq.GroupID, node mq.NodeID, term uint64) { ps.leaders.set(g, node, term) }

// Forget drops a group that is gone for good.
func (ps *Peers) Forget(g mq.GroupID) { ps.leaders.remove(g) }

// LeaderLost forgets that a node leads anything, and returns what it led.
func (ps *Peers) LeaderLost(node mq.NodeID) []mq.GroupID { return ps.leaders.clearNode(node) }

// Lost fails every question to a node whose connection is gone.
func (ps *Peers) Lost(node mq.NodeID) { ps.calls.failAll(node) }

// Replied hears the answer to a question.
func (ps *Peers) Replied(p *fields.Reader) { ps.calls.handleReply(p) }

// Ask asks one node, and waits for its answer or its loss.
func (ps *Peers) Ask(ctx context.Context, to mq.NodeID, kind byte, body []byte) ([]byte, error) {
	return ps.calls.call(ctx, to, kind, mq.MetadataGroup, body, nil)
}

// Barrier returns when the frames that a node has sent to this one so far are taken, or lost,
// or ctx ends. The node need not lead g: any response comes behind them.
func (ps *Peers) Barrier(ctx context.Context, to mq.NodeID, g mq.GroupID) {
	_, _ = ps.calls.call(ctx, to, CallBarrier, g, fields.AppendUint(nil, 0), nil)
}

// CallLeader asks the leader of g, whoever that is, until it answers or ctx
// ends. All questions may be asked twice.
func (ps *Peers) CallLeader(ctx context.Context, kind byte, g mq.GroupID, body []byte) ([]byte, error) {
	return ps.AskLeader(ctx, kind, g, func(mq.IncarnationID) []byte { return body }, nil)
}

// AskLeader is AskLeaderOf for a group.
func (ps *Peers) AskLeader(ctx context.Context, kind byte, g mq.GroupID, buildRequest func(mq.IncarnationID) []byte, e *OnReply) ([]byte, error) {
	return ps.AskLeaderOf(ctx, kind, func() mq.GroupID { return g }, buildRequest, e)
}

// AskLeaderOf is CallLeader for a question that names this node's incarnation, with
// callbacks for the response. The question is put anew each time: a leader that knows
// another incarnation of this node by now answers "try again" to the old one for ever. So is the
// group: what is asked for may go to another one.
func (ps *Peers) AskLeaderOf(ctx context.Context, kind byte, group func() mq.GroupID, buildRequest func(mq.IncarnationID) []byte, e *OnReply) ([]byte, error) {
	for {
		g := group()
		if ps.isGroupGone(g) {
			return nil, ErrGroupGone
		}
		k, known, changed := ps.leaders.lookup(g)
		wait := callRetryMax
		if known {
			r, err := ps.calls.call(ctx, k.Node, kind, g, buildRequest(ps.IncarnationID()), e)
			if !errors.Is(err, errRetry) {
				return r, ps.Explain(ctx, g, err)
			}
			wait = CallRetryMin
		}
		retry := time.NewTimer(wait)
		select {
		case <-changed:
		case <-retry.C:
		case <-ctx.Done():
		}
		retry.Stop()
		if ctx.Err() != nil {
			return nil, ps.Explain(ctx, g, ctx.Err())
		}
	}
}

// Explain converts a timeout of ctx to a client error. It returns other errors unchanged.
func (ps *Peers) Explain(ctx context.Context, g mq.GroupID, err error) error {
	if err == nil || ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	return ps.leaderTimeoutError(g, err)
}

// leaderTimeoutError is what a client hears when a group did not answer in time.
func (ps *Peers) leaderTimeoutError(g mq.GroupID, err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	e := mq.Errorf(mq.InternalError, "timed out waiting for the leader of group %d: check that a majority of its nodes is running", uint64(g))
	if g == mq.MetadataGroup {
		e.Text = "timed out waiting for the metadata leader: check that a majority of the cluster's nodes is running"
	}
	e.ChannelOnly = true
	return e
}

// IncarnationID names this node's present incarnation; zero before the first.
func (ps *Peers) IncarnationID() mq.IncarnationID { return ps.current.Load().id }

// Incarnation returns this node's number in the metadata, and IncarnationID.
func (ps *Peers) Incarnation() (number uint32, id mq.IncarnationID) {
	r := ps.current.Load()
	return r.number, r.id
}
