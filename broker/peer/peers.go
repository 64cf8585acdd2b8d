package peer

import (
	"context"
	"errors"
	"sync/atomic"

	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

// Peers tracks group leaders and sends requests to other nodes. It is safe for concurrent use.
type Peers struct {
	Lane
	Lent *Bodies // bodies lent by this node
	Flow *Flow
	// DisksPaused reports whether a group waits only for disks: a write has stalled within the last DeadlineCheckInterval,
	// and all voters are connected. That time does not count toward ResponseTimeout, because such a pause ends by itself.
	DisksPaused func(mq.GroupID) bool

	isGroupGone        func(mq.GroupID) bool // see New
	currentIncarnation atomic.Pointer[incarnation]
	leaders            *leaderTable
	calls              *calls
	fetches            *fetchLimiter
	waits              waitTable
	needs              needTable

	pieceBytes int // maximum size of a fetched piece
}

// incarnation is one lifetime of this node in the cluster. Its id is zero before the node has registered.
type incarnation struct {
	number     uint32
	id         mq.IncarnationID
	superseded chan struct{} // closed when the next one begins
}

// New returns the Peers reachable through lane. isGroupGone reports whether a group was the in-memory group
// of an ended incarnation.
func New(lane Lane, isGroupGone func(mq.GroupID) bool) *Peers {
	ps := &Peers{Lane: lane, Lent: newBodies(), isGroupGone: isGroupGone, leaders: newLeaderTable(), calls: newCalls(lane), fetches: newFetchLimiter(), pieceBytes: PieceBytes}
	ps.DisksPaused = func(mq.GroupID) bool { return false }
	ps.Flow = &Flow{calls: ps.calls}
	ps.currentIncarnation.Store(&incarnation{superseded: make(chan struct{})})
	return ps
}

// Tune lowers the size of fetched pieces. It must be called before the first fetch.
func (ps *Peers) Tune(l tuning.Limits) { ps.pieceBytes = tuning.Lower(l.PieceBytes, PieceBytes) }

// BeginIncarnation records a new incarnation of this node.
func (ps *Peers) BeginIncarnation(number uint32, id mq.IncarnationID) {
	close(ps.currentIncarnation.Swap(&incarnation{number, id, make(chan struct{})}).superseded)
}

// AwaitIncarnation waits until this node has an incarnation. Until then it cannot send to any group.
func (ps *Peers) AwaitIncarnation(ctx context.Context) error {
	for {
		r := ps.currentIncarnation.Load()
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

// Leader returns the last known leader of a group.
func (ps *Peers) Leader(g mq.GroupID) (leader Leader, known bool) {
	leader = ps.leaders.byGroup.Get(g)
	return leader, leader.Node != ""
}

// GroupsLedBy returns the groups that a node leads.
func (ps *Peers) GroupsLedBy(node mq.NodeID) []mq.GroupID { return ps.leaders.groupsLedBy(node) }

// IsCurrentTerm reports whether term is at least the last known term of g.
func (ps *Peers) IsCurrentTerm(g mq.GroupID, term uint64) bool {
	return ps.leaders.isCurrentTerm(g, term)
}

// Forget drops a deleted group.
func (ps *Peers) Forget(g mq.GroupID) { ps.leaders.remove(g) }

// ForgetLost drops the groups that have lost their leader, unless they exist.
func (ps *Peers) ForgetLost(exists func(mq.GroupID) bool) { ps.leaders.removeLost(exists) }

// LeaderLost removes a node as the leader of its groups, and returns them.
func (ps *Peers) LeaderLost(node mq.NodeID) []mq.GroupID { return ps.leaders.clearNode(node) }

// FailCalls fails all pending requests to a disconnected node.
func (ps *Peers) FailCalls(node mq.NodeID) {
	ps.calls.failIf(func(c pendingCall) bool { return c.to == node })
}

// HandleReply handles a FrameReply.
func (ps *Peers) HandleReply(p *fields.Reader) { ps.calls.handleReply(p) }

// ClientError converts a timeout of ctx to a client error. It returns other errors unchanged.
func (ps *Peers) ClientError(ctx context.Context, g mq.GroupID, err error) error {
	if err == nil || ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	return ps.leaderTimeoutError(g, err)
}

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

// IncarnationID returns this node's current incarnation, or zero before the first.
func (ps *Peers) IncarnationID() mq.IncarnationID { return ps.currentIncarnation.Load().id }

// Incarnation returns this node's number in the metadata, and IncarnationID.
func (ps *Peers) Incarnation() (number uint32, id mq.IncarnationID) {
	r := ps.currentIncarnation.Load()
	return r.number, r.id
}
