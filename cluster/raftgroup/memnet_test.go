package raftgroup

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
	"warren/internal/buffer"
)

// memNet connects the replicas of a test through channels.
type memNet struct {
	mu           sync.Mutex
	nodes        map[string]*memTransport
	disconnected map[string]bool
	openGroups   map[string]*Group // for reports
	// startPromise is how long a newly opened node withholds its vote, and heartbeat is the groups' heartbeat
	// timeout.
	startPromise, heartbeat time.Duration
	exitedNodes             map[string]bool
	// onScanned, if set, is called when Raft has finished its initial log scan.
	onScanned func()
	// extraLastIndex is added to the last index in reports.
	extraLastIndex uint64
	// mutedID is the id of a node whose responses to AppendEntries are lost.
	mutedID atomic.Value
	// hungID is the id of a node that responds to heartbeats, but not to replication requests.
	hungID atomic.Value
	// distantID is the id of a node that responds to pre-votes later than pollNextWait.
	distantID atomic.Value
	// neededIndexes overrides OldestNeeded, by follower.
	neededIndexes sync.Map
}

func (n *memNet) setGroup(id string, g *Group) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.openGroups[id] = g
}

// memTransport extends Raft's in-memory transport to implement Transport.
type memTransport struct {
	*raft.InmemTransport
	net    *memNet
	id     string
	health *transport.Health
	rpcs   chan raft.RPC
	closed chan struct{}
	// onSendAhead, if set, is called with the entries passed to SendAhead.
	onSendAhead  func(entries []*raft.Log)
	once         sync.Once
	pacer        atomic.Pointer[transport.Pacer]
	notifier     transport.CommitNotifier
	promise      *transport.VotePromise
	injected     chan raft.RPC
	lastAccepted sync.Map // by follower: the term and the last index of its latest request, if that succeeded
}

// serve filters incoming requests as the real transport does.
func (t *memTransport) serve() {
	for {
		select {
		case rpc := <-t.InmemTransport.Consumer():
			if r, refused := t.health.CheckRequest(rpc.Command, raft.RPCHeader{}); refused {
				rpc.Respond(r.Response, r.Error)
				continue
			}
			rpc.Command = cloneCommand(rpc.Command)
			t.promise.Observe(senderOf(rpc.Command), rpc.Command)
			if r, handled := t.promise.Enforce(rpc.Command, raft.RPCHeader{}); handled {
				rpc.Respond(r.Response, r.Error)
				continue
			}
			t.forward(rpc)
		case rpc := <-t.injected:
			t.forward(rpc)
		case <-t.closed:
			return
		}
	}
}

// SetHeartbeatHandler is Raft's last call before it runs.
func (t *memTransport) SetHeartbeatHandler(f func(raft.RPC)) {
	t.InmemTransport.SetHeartbeatHandler(f)
	if t.net.onScanned != nil {
		t.net.onScanned()
	}
}

func (t *memTransport) Consumer() <-chan raft.RPC { return t.rpcs }

func (t *memTransport) Close() error {
	t.once.Do(func() { close(t.closed) })
	return t.InmemTransport.Close()
}

func (t *memTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if !t.health.MayLead() {
		return transport.ErrMustNotLead
	}
	return t.InmemTransport.RequestVote(id, to, t.promise.OutgoingRequest(*q), r)
}

func (t *memTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !t.health.MayLead() {
		return transport.ErrMustNotLead
	}
	if t.net.distantID.Load() == string(to) {
		clustertest.Pause(2 * pollNextWait)
	}
	return t.InmemTransport.RequestPreVote(id, to, q, r)
}

// AppendEntries reports successes to the notifier, as the real transport does.
func (t *memTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	isReplication := len(a.Entries) > 0 || a.PrevLogEntry > 0
	if isReplication && t.net.hungID.Load() == string(to) {
		t.lastAccepted.Delete(string(to))
		<-t.closed
	}
	err := t.InmemTransport.AppendEntries(id, to, a, r)
	if t.net.mutedID.Load() == string(to) {
		err = clustertest.Err
	}
	if err == nil && r.Success && r.Term == a.Term {
		t.notifier.RecordSuccess(string(to), a)
		if isReplication {
			t.lastAccepted.Store(string(to), [2]uint64{a.Term, a.PrevLogEntry + uint64(len(a.Entries))})
		}
	} else if isReplication {
		t.lastAccepted.Delete(string(to))
	}
	return err
}

func (t *memTransport) Progress(follower string, term uint64) (match uint64, accepts bool) {
	stored, _ := t.lastAccepted.Load(follower)
	last, _ := stored.([2]uint64)
	return last[1], last[0] == term
}

func (t *memTransport) OldestNeeded(follower string, term uint64) (index uint64, isKnown bool) {
	if needed, isSet := t.net.neededIndexes.Load(follower); isSet {
		return needed.(uint64), true
	}
	return t.Progress(follower, term)
}

func (t *memTransport) AnnounceCommit(n transport.CommitNotice) { t.notifier.Announce(n) }

func (t *memTransport) sendNotice(to string, a *raft.AppendEntriesRequest) (bool, error) {
	a.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: []byte(t.id)}
	var r raft.AppendEntriesResponse
	err := t.InmemTransport.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), a, &r)
	return r.Success, err
}

func (t *memTransport) Lease(uint64, []string, string, time.Duration) transport.LeaseState {
	return transport.LeaseHeld
}

// forward passes a request to Raft as the real transport does.
func (t *memTransport) forward(rpc raft.RPC) {
	if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		clone := *a // copy: the sender may send it to others
		rpc.Command = &clone
	}
	closed := false
	r := t.pacer.Load().Forward(rpc, func(rpc raft.RPC) (r raft.RPCResponse) {
		resp := make(chan raft.RPCResponse, 1)
		rpc.RespChan = resp
		select {
		case t.rpcs <- rpc:
		case <-t.closed:
		}
		select {
		case r = <-resp:
		case <-t.closed:
			closed = true
		}
		return r
	})
	if !closed {
		t.promise.RecordResponse(rpc.Command, r)
		rpc.RespChan <- r
	}
}

func (t *memTransport) SetPacer(p *transport.Pacer) { t.pacer.Store(p) }

// cloneCommand copies a vote request, so that the receiver can modify it.
func cloneCommand(cmd any) any {
	switch c := cmd.(type) {
	case *raft.RequestVoteRequest:
		v := *c
		return &v
	case *raft.RequestPreVoteRequest:
		v := *c
		return &v
	}
	return cmd
}

func senderOf(cmd any) string {
	if h, ok := cmd.(raft.WithRPCHeader); ok {
		return string(h.GetRPCHeader().ID)
	}
	return ""
}

func (t *memTransport) Promise() *transport.VotePromise { return t.promise }

func (t *memTransport) Inject(cmd any) {
	select {
	case t.injected <- raft.RPC{Command: cmd, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-t.closed:
	}
}

// TimeoutNow is like the real transport's, without the lease.
func (t *memTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	t.promise.RecordTransfer()
	return t.InmemTransport.TimeoutNow(id, to, q, r)
}

// AppendEntriesPipeline is not supported, as in the real transport.
func (t *memTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// SkipDelay does nothing: no follower is spare.
func (t *memTransport) SkipDelay() {}

func (t *memTransport) ExpediteHeartbeats() func() { return func() {} }

func (t *memTransport) Expedite(uint64) {}

func (t *memTransport) AwaitStored(uint64, uint64, []string) {}

func (t *memTransport) Replicated(uint64) uint64 { return 1 }

func (t *memTransport) MemoryOf(*raft.Log) *buffer.Shared { return nil }

func (t *memTransport) Recycle(upTo uint64, uncache func(uint64), _ func() uint64) { uncache(upTo) }

// SendAhead sends nothing: Raft's own requests follow.
func (t *memTransport) SendAhead(entries []*raft.Log, _ uint64) {
	if t.onSendAhead != nil {
		t.onSendAhead(entries)
	}
}

func (n *memNet) join(id string, s *transport.Health) *memTransport {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, in := raft.NewInmemTransportWithTimeout(raft.ServerAddress(id), 500*time.Millisecond)
	t := &memTransport{InmemTransport: in, net: n, id: id, health: s, rpcs: make(chan raft.RPC), closed: make(chan struct{}), injected: make(chan raft.RPC, 8)}
	t.promise = transport.NewVotePromise(n.heartbeat, time.Time{}, n.hasExited)
	t.promise.PriorUntil = time.Now().Add(n.startPromise)
	t.notifier.Send = t.sendNotice
	go t.serve()
	n.nodes[id] = t
	n.connect()
	return t
}

func (n *memNet) hasExited(id string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.exitedNodes[id]
}

// isolate disconnects or reconnects a node.
func (n *memNet) isolate(id string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disconnected[id] = cut
	n.connect()
}

// cutLink disconnects two nodes from each other only.
func (n *memNet) cutLink(a, b string) { n.isolate(a+b, true) }

func (n *memNet) connect() {
	for a, t := range n.nodes {
		for b, u := range n.nodes {
			if a == b {
				continue
			}
			if n.disconnected[a] || n.disconnected[b] || n.disconnected[a+b] || n.disconnected[b+a] {
				t.Disconnect(raft.ServerAddress(b))
			} else {
				t.Connect(raft.ServerAddress(b), u.InmemTransport)
			}
		}
	}
}
