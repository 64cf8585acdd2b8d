package streamactive

import (
	"context"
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

// Coordinator chooses the active consumers in the stream groups that this node leads. It has no
// timers, because each waiting consumer causes a report every second. It is safe for concurrent use.
type Coordinator struct {
	peers *peer.Peers
	view  func() *meta.View
	leads Leadership

	mu      sync.Mutex
	rosters map[mq.GroupID]*roster
}

// NewCoordinator returns a Coordinator without consumers.
func NewCoordinator(peers *peer.Peers, view func() *meta.View, leads Leadership) *Coordinator {
	return &Coordinator{peers: peers, view: view, leads: leads, rosters: map[mq.GroupID]*roster{}}
}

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
		a.NotLead()
		return
	}
	r := co.rosters[g]
	if r == nil || r.term != term {
		r = newRoster(term, began)
		co.rosters[g] = r
	}
	if kind == callList {
		a.OK(co.list(r))
		return
	}
	var cluster []mq.NodeID
	for _, n := range co.view().Nodes() {
		cluster = append(cluster, n.ID)
	}
	verdicts, wake := r.receive(a.From, consumers, time.Now(), cluster, co.peers.Dead)
	var response []byte
	for _, v := range verdicts {
		response = appendVerdict(response, v)
	}
	a.OK(response)
	for _, id := range wake {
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
	ctx, cancel := context.WithTimeout(context.Background(), reportEvery)
	defer cancel()
	_, _ = co.peers.Ask(ctx, id, peer.CallStreamActive, fields.AppendUint([]byte{callWake}, uint64(g)))
}
