package streamactive

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Leadership returns the term in which this node leads a group, and its start. ok is false unless
// the node holds the group's lease, which proves that no other node grants anything.
type Leadership func(mq.GroupID) (term uint64, began time.Time, ok bool)

// Absence probes a node, and reports whether its process is certainly not running.
type Absence func(context.Context, mq.NodeID) bool

// Coordinator chooses the active consumers in the stream groups that this node leads. It has no
// timers, because each waiting consumer causes a report every second. It is safe for concurrent use.
type Coordinator struct {
	peers     *peer.Peers
	current   func(context.Context) (meta.Current, error)
	leads     Leadership
	isStopped Absence // may be nil
	removed   removals

	mu      sync.Mutex
	rosters map[mq.GroupID]*roster
}

// NewCoordinator returns a Coordinator without consumers.
func NewCoordinator(peers *peer.Peers, current func(context.Context) (meta.Current, error), leads Leadership, isStopped Absence) *Coordinator {
	return &Coordinator{peers: peers, current: current, leads: leads, isStopped: isStopped, rosters: map[mq.GroupID]*roster{}}
}

// NoteRemovals must be called after a change of the metadata that may have removed a node. Otherwise, after
// the next election, the Coordinator mistakes an old removal for a recent one and waits for that node.
func (co *Coordinator) NoteRemovals(v *meta.View) { co.removed.note(v) }

// Serve responds to a peer.CallStreamActive for the leader of g.
func (co *Coordinator) Serve(a peer.Request, g mq.GroupID, p *fields.Reader) {
	kind, consumers := p.Byte(), readConsumers(p)
	if p.Err() != nil || kind > callList {
		a.Fail(peer.ErrFrame)
		return
	}
	co.mu.Lock()
	defer co.mu.Unlock()
	term, began, ok := co.leads(g)
	if !ok {
		a.NotLeader()
		return
	}
	r := co.rosters[g]
	if r == nil || r.term != term {
		r = newRoster(term, began)
		co.rosters[g] = r
		if time.Since(began) <= leaseWithMargin {
			go co.findLeaseHolders(r, g)
		}
	}
	if kind == callList {
		a.OK(co.list(r))
		return
	}
	verdicts, wake := r.receive(a.From, consumers, time.Now(), co.peers.Dead)
	var response []byte
	for _, v := range verdicts {
		response = appendVerdict(response, v)
	}
	a.OK(response)
	for _, id := range wake {
		go co.wake(id, g)
	}
}

// findLeaseHolders lists the nodes that may hold a lease from an earlier leader, and asks them for reports. A
// new roster waits for those reports. The list needs current metadata, because an earlier leader may have
// granted a lease to a node that has just joined. A node that has just been removed may hold one too.
//
// A node whose process is not running now holds no lease. Peers.Dead does not prove that: the node may have
// restarted since its crash, and have reached only the earlier leader.
func (co *Coordinator) findLeaseHolders(r *roster, g mq.GroupID) {
	ctx, cancel := context.WithDeadline(context.Background(), r.began.Add(leaseWithMargin))
	defer cancel()
	c, err := co.current(ctx)
	if err != nil {
		return // the roster waits until all earlier leases are over
	}
	cluster := co.removed.note(c.View())
	for _, n := range c.View().Nodes() {
		cluster = append(cluster, n.ID)
	}
	cluster = slices.DeleteFunc(cluster, func(id mq.NodeID) bool { return co.isStopped != nil && co.isStopped(ctx, id) })
	co.mu.Lock()
	defer co.mu.Unlock()
	r.leaseHolders = cluster
	for _, id := range cluster {
		go co.wake(id, g)
	}
}

func (co *Coordinator) list(r *roster) (response []byte) {
	r.expire(time.Now(), co.peers.Dead)
	for _, g := range r.groups() {
		for _, c := range g {
			response = appendConsumer(response, c)
		}
	}
	return response
}

// wake asks a node for a report. A lost request is repeated at the next report of any node.
func (co *Coordinator) wake(id mq.NodeID, g mq.GroupID) {
	ctx, cancel := context.WithTimeout(context.Background(), reportInterval)
	defer cancel()
	_, _ = co.peers.Call(ctx, id, peer.CallStreamActive, fields.AppendUint([]byte{callWake}, uint64(g)))
}
