package streamactive

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Leadership returns the term in which this node leads a group, and when that term began. ok is false unless
// the node holds the group's Raft lease, which proves that no other node is granting leases to consumers.
type Leadership func(mq.GroupID) (term uint64, termStart time.Time, ok bool)

// Absence probes a node, and reports whether its process is certain to be stopped.
type Absence func(context.Context, mq.NodeID) bool

// Coordinator chooses the active consumers in the stream groups that this node leads. It has no
// timers, because each waiting consumer causes a report every second. It is safe for concurrent use.
type Coordinator struct {
	peers        *peer.Peers
	currentView  func(context.Context) (meta.Current, error)
	leadership   Leadership
	isStopped    Absence // may be nil
	removedNodes removals

	mu      sync.Mutex
	rosters map[mq.GroupID]*roster
}

// NewCoordinator returns a Coordinator without consumers.
func NewCoordinator(peers *peer.Peers, currentView func(context.Context) (meta.Current, error), leadership Leadership, isStopped Absence) *Coordinator {
	return &Coordinator{peers: peers, currentView: currentView, leadership: leadership, isStopped: isStopped, rosters: map[mq.GroupID]*roster{}}
}

// NoteRemovals must be called after a change of the metadata that may have removed a node. Otherwise, after
// the next election, the Coordinator mistakes an old removal for a recent one and waits for that node.
func (co *Coordinator) NoteRemovals(v *meta.View) { co.removedNodes.recordRemovals(v) }

// Register adds the handlers of a stream group's leader.
func (co *Coordinator) Register(t *peer.Handlers) {
	t.Add(reportCall, co.withRoster(co.serveReport))
	t.Add(listCall, co.withRoster(co.serveList))
}

// withRoster returns a handler that has mu, and the roster of the group's present term.
func (co *Coordinator) withRoster[R any](serve func(peer.Request, *roster, R)) func(peer.Request, R) {
	return func(req peer.Request, request R) {
		co.mu.Lock()
		defer co.mu.Unlock()
		term, termStart, ok := co.leadership(req.Group)
		if !ok {
			req.NotLeader()
			return
		}

		r := co.rosters[req.Group]
		if r == nil || r.term != term {
			r = newRoster(term, termStart)
			co.rosters[req.Group] = r
			if time.Since(termStart) <= leaseWithMargin {
				go co.findLeaseHolders(r, req.Group)
			}
		}
		serve(req, r, request)
	}
}

func (co *Coordinator) serveReport(req peer.Request, r *roster, consumers []*Consumer) {
	verdicts, toWake := r.handleReport(req.From, consumers, time.Now(), co.peers.Dead)
	req.OK(reportCall, verdicts)
	for _, id := range toWake {
		go co.requestReport(id, req.Group)
	}
}

// findLeaseHolders lists the nodes that may hold a lease from an earlier leader, and asks them for reports. A
// new roster waits for those reports. The list needs current metadata, because an earlier leader may have
// granted a lease to a node that has just joined. A node that has just been removed may hold one too.
//
// A node whose process is not running now holds no lease. Peers.Dead does not prove that: the node may have
// restarted since its crash, and have reached only the earlier leader.
func (co *Coordinator) findLeaseHolders(r *roster, g mq.GroupID) {
	ctx, cancel := context.WithDeadline(context.Background(), r.termStart.Add(leaseWithMargin))
	defer cancel()
	c, err := co.currentView(ctx)
	if err != nil {
		return // the roster waits until all earlier leases are over
	}
	candidates := co.removedNodes.recordRemovals(c.View())
	for _, n := range c.View().Nodes() {
		candidates = append(candidates, n.ID)
	}
	candidates = slices.DeleteFunc(candidates, func(id mq.NodeID) bool { return co.isStopped != nil && co.isStopped(ctx, id) })
	co.mu.Lock()
	defer co.mu.Unlock()
	r.leaseHolders = candidates
	for _, id := range candidates {
		go co.requestReport(id, g)
	}
}

func (co *Coordinator) serveList(req peer.Request, r *roster, _ struct{}) {
	r.dropExpiredReports(time.Now(), co.peers.Dead)
	var all []*Consumer
	for _, g := range r.groups() {
		all = append(all, g...)
	}
	req.OK(listCall, all)
}

// requestReport asks a node for a report. A lost request is repeated at the next report of any node.
func (co *Coordinator) requestReport(id mq.NodeID, g mq.GroupID) {
	ctx, cancel := context.WithTimeout(context.Background(), reportInterval)
	defer cancel()
	_, _ = wakeCall.Send(ctx, co.peers.ToNode(id), g)
}
