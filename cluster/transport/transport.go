package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/internal/buffer"
	"warren/internal/elapsed"
	"warren/internal/tuning"
	"warren/storage/snapshot"
)

const (
	// dataTimeoutMin is the minimum timeout of an AppendEntries with entries. It includes the follower's
	// fsync.
	dataTimeoutMin = 10 * time.Second
	// repeatEvery is how often a follower that applies slowly is checked for Pacer.Repeat.
	repeatEvery = 2 * time.Millisecond
	// inboxMax limits the requests that wait for one group's Raft.
	inboxMax = 64
	// leaseSuspension is how long a leader has no lease after sending TimeoutNow. The target may win an
	// election at any moment, regardless of other nodes' responses.
	leaseSuspension = 3 * time.Second
)

var (
	// ErrNoGroup is returned for requests to a group that is not open on this node.
	ErrNoGroup     = errors.New("no such group on this node")
	errGroupBusy   = errors.New("the group's inbox is full")
	errStaleTerm   = errors.New("this node is not the leader of that term")
	errGroupClosed = errors.New("the group is closed on this node")
)

// Transport is one group's raft.Transport over the node's connections. Raft addresses are node ids.
//
// Two optional features of hashicorp/raft v1.8.0 are not used, because they can lose data or hang: the
// heartbeat fast path runs Raft's code on a second goroutine, and the pipeline blocks forever after a
// rejected append. Pre-vote is implemented, because Raft silently disables it otherwise.
type Transport struct {
	Options
	replicatedBytes atomic.Uint64 // entry bytes that followers have accepted

	rpcs             chan raft.RPC
	inbox            chan inbound
	ctx              context.Context // canceled by Close
	cancel           context.CancelFunc
	closed           <-chan struct{} // of ctx
	once             sync.Once
	consumerStarted  chan struct{} // closed by the first call of Consumer
	consumeOnce      sync.Once
	work             sync.WaitGroup
	acks             ackTable
	sendAhead        sendAheadTracker
	spares           spareTracker
	idle             idleRequests
	stored           storedWaits
	progress         progress
	recycler         recycleQueue
	peerOpenNotifier openNotifier
	installSlot      *installSlot // for incoming snapshots
	pacer            atomic.Pointer[Pacer]
	notifier         CommitNotifier
	storeDuration    time.Duration // of the last request that stored entries; owned by serve
}

// Options are the dependencies of a Transport.
type Options struct {
	Group       uint64
	Node        string // this node
	Client      *rpc.Client
	CallTimeout time.Duration        // for votes and heartbeats
	Reachable   func(id string) bool // the lane to the peer is up, or does not exist
	DialBulk    func(ctx context.Context, id string) (net.Conn, error)
	OnClose     func(*Transport) // removes the transport from the node's table
	Votes       *VotePromise     // withholds this node's vote while the leader's lease may depend on it
	Health      *Health          // what this replica may do
	Log         *slog.Logger
	// Voters returns the group's voters. If it is nil, no follower is spare, and all get each entry
	// immediately.
	Voters func() []string
	// FollowerReads means that clients read from the followers, so a spare one must not lag noticeably.
	FollowerReads bool
	// HeartbeatInterval is the interval at which the heartbeats of all groups are sent together; see idle.go. If it is
	// 0, each request is sent at once.
	HeartbeatInterval time.Duration
	// Buffers receives the buffers of requests whose entries are applied. If it is nil, none is reused.
	Buffers *buffer.Pool
	// Limits are lowered by tests.
	Limits tuning.Limits

	Snapshots    *snapshot.Store // stores incoming snapshots
	BulkTimeout  time.Duration   // idle timeout of bulk connections; 0: bulkIdleTimeout
	Rate         *Limiter        // shared by the node
	Fetches      *FetchCounters  // shared by the node
	Reservations *Reservations   // shared by the node
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// New returns a started transport for one run of a group's Raft.
func New(o Options) *Transport {
	o.BulkTimeout = cmp.Or(o.BulkTimeout, bulkIdleTimeout)
	t := &Transport{Options: o}
	t.start()
	return t
}

func (t *Transport) start() {
	t.rpcs = make(chan raft.RPC)
	t.inbox = make(chan inbound, tuning.Lower(t.Limits.InboxRequests, inboxMax))
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.closed = t.ctx.Done()
	t.consumerStarted = make(chan struct{})
	t.installSlot = newInstallSlot()
	t.notifier.Send = t.sendNotice
	t.work.Go(t.serve)
}

// serve passes requests to Raft one at a time in arrival order, which for one leader is the send order.
func (t *Transport) serve() {
	for {
		var repeat <-chan time.Time
		if t.pacer.Load().IsRepeating() {
			repeat = time.After(repeatEvery)
		}
		select {
		case in := <-t.inbox:
			t.handleQueued(in)
		case <-repeat:
			t.pacer.Load().Repeat(t.callRaft)
		case <-t.closed:
			return
		}
	}
}

// AnnounceCommit implements raftgroup.Transport.
func (t *Transport) AnnounceCommit(n CommitNotice) { t.notifier.Announce(n) }

func (t *Transport) sendNotice(to string, a *raft.AppendEntriesRequest) (bool, error) {
	a.RPCHeader = t.header()
	body, _ := encodeAppend(a)
	b, err := t.call(raft.ServerAddress(to), port.RoleControl, rpc.TypeAppend, t.CallTimeout, body, nil)
	if err != nil {
		return false, err
	}
	var r raft.AppendEntriesResponse
	err = decodeAppendResponse(b, &r)
	return r.Success, err
}

// SetPacer implements raftgroup.Transport.
func (t *Transport) SetPacer(p *Pacer) { t.pacer.Store(p) }

// Promise implements raftgroup.Transport.
func (t *Transport) Promise() *VotePromise { return t.Votes }

// handleAndRecord calls handle, and records how long the follower took to store entries.
func (t *Transport) handleAndRecord(rpc raft.RPC) raft.RPCResponse {
	_, hasEntries := asAppendWithEntries(rpc.Command)
	begin := time.Now()
	r := t.handle(rpc)
	if hasEntries && isAppendAccepted(r) {
		t.storeDuration = time.Since(begin)
	}
	return r
}

// handle passes a request to Raft, subject to the VotePromise and the Pacer.
func (t *Transport) handle(rpc raft.RPC) raft.RPCResponse {
	if r, handled := t.Votes.Enforce(rpc.Command, t.header()); handled {
		t.pacer.Load().stopRepeating()
		return r
	}
	if isReplication(rpc.Command) { // the request can arrive before the group has set its Pacer, which it must not bypass
		select {
		case <-t.consumerStarted:
		case <-t.closed:
			return raft.RPCResponse{Error: errGroupClosed}
		}
	}
	r := t.pacer.Load().Forward(rpc, t.callRaft)
	t.Votes.RecordResponse(rpc.Command, r)
	return r
}

func (t *Transport) callRaft(rpc raft.RPC) raft.RPCResponse {
	resp := make(chan raft.RPCResponse, 1)
	rpc.RespChan = resp
	select {
	case t.rpcs <- rpc:
	case <-t.closed:
		return raft.RPCResponse{Error: errGroupClosed}
	}
	select {
	case r := <-resp:
		return r
	case <-t.closed:
		return raft.RPCResponse{Error: errGroupClosed}
	}
}

func (t *Transport) isClosed() bool { return t.ctx.Err() != nil }

// deliver queues a request. in.done is called once, possibly before deliver returns.
func (t *Transport) deliver(in inbound) {
	select {
	case <-t.closed:
		in.done(raft.RPCResponse{Error: errGroupClosed})
		return
	default:
	}
	select {
	case t.inbox <- in:
	default:
		in.done(raft.RPCResponse{Error: errGroupBusy})
		return
	}
	select {
	case <-t.closed: // Close may have drained the inbox already
		t.drainInbox()
	default:
	}
}

func (t *Transport) drainInbox() {
	for {
		select {
		case in := <-t.inbox:
			in.done(raft.RPCResponse{Error: errGroupClosed})
		default:
			return
		}
	}
}

// Close detaches the group from the node's connections, which stay open for other groups. Queued requests
// fail.
func (t *Transport) Close() error {
	t.once.Do(func() {
		t.OnClose(t)
		t.cancel()
	})
	t.work.Wait()
	t.notifier.close()
	t.drainInbox()
	t.installSlot.close() // last: a snapshot may have waited in the inbox
	return nil
}

// Consumer returns the channel from which Raft reads requests, including heartbeats.
func (t *Transport) Consumer() <-chan raft.RPC {
	t.consumeOnce.Do(func() { close(t.consumerStarted) })
	return t.rpcs
}

// LocalAddr returns the node's id.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.Node) }

// SetHeartbeatHandler does nothing; see Transport.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline is not supported; see Transport.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// EncodePeer returns the id unchanged.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer returns the id unchanged.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// call sends one request and waits for its response. Raft provides no context, so closing the transport
// cancels the call.
func (t *Transport) call(to raft.ServerAddress, r port.Role, typ uint8, timeout time.Duration, body []byte, more [][]byte) ([]byte, error) {
	ctx, cancel := t.context(timeout)
	defer cancel()
	return t.Client.Call(ctx, string(to), r, rpc.Head{Type: typ, Group: t.Group}, body, more)
}

func (t *Transport) context(timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.ctx, timeout)
}

// AppendEntries sends entries, or a heartbeat if there are none. Heartbeats use their own connection, so that
// entries never delay them.
//
// A large request is sent in parts; see parts.go.
func (t *Transport) AppendEntries(_ raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if isHeartbeat(a) {
		return t.sendHeartbeat(string(to), a, r)
	}
	if t.delayProbe(string(to), a, r) {
		return nil
	}
	if len(a.Entries) > 0 && t.isStaleTerm(a.Term) {
		return errStaleTerm
	}
	startBytes := t.spares.beginRequest(a)
	var err error
	if len(a.Entries) == 0 || !t.useAheadResponse(string(to), a, r) {
		err = t.appendInParts(string(to), a, r)
	}
	t.recordProgress(string(to), a, r, err)
	if err == nil && r.Term > a.Term {
		t.Votes.rejectedByTerm.Store(r.Term)
	}
	if err == nil && r.Success && len(a.Entries) > 0 {
		t.replicatedBytes.Add(uint64(sumBytes(a.Entries)))
		t.delayIfSpare(string(to), a, startBytes)
	}
	return err
}

// sendEmpty sends a request without entries on the control connection, and waits for its response.
func (t *Transport) sendEmpty(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if err := t.awaitRelease(); err != nil {
		return err
	}
	if t.Votes.hasResigned(a.Term) || t.hasSteppedDown(a.Term) {
		return errStaleTerm
	}

	body, _ := encodeAppend(a)
	sentAt := elapsed.Now()
	ctx, cancel := t.context(t.CallTimeout)
	defer cancel()
	s, err := t.Client.Send(ctx, to, port.RoleControl, t.head(), body, nil)
	if err != nil {
		return err
	}
	return t.awaitResponse(ctx, to, s, a, sentAt, r)
}

// head returns the frame header of an AppendEntries.
func (t *Transport) head() rpc.Head { return rpc.Head{Type: rpc.TypeAppend, Group: t.Group} }

// dataTimeout returns the timeout of an AppendEntries whose entries have that many bytes.
func dataTimeout(bytes int) time.Duration {
	return dataTimeoutMin + time.Duration(bytes/wire.BytesPerSecondMin)*time.Second
}

// awaitResponse waits for the response to an AppendEntries, and records a success.
func (t *Transport) awaitResponse(ctx context.Context, to string, s *rpc.PendingCall, a *raft.AppendEntriesRequest, sentAt elapsed.Instant, r *raft.AppendEntriesResponse) error {
	b, err := s.Wait(ctx)
	if err != nil {
		return err
	}
	if err := decodeAppendResponse(b, r); err != nil {
		return err
	}
	if r.Success && r.Term == a.Term {
		t.acks.record(to, a.Term, sentAt)
		t.notifier.RecordSuccess(to, a)
	}
	return nil
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(_ raft.ServerID, to raft.ServerAddress, v *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if !t.Health.MayLead() {
		return ErrMustNotLead
	}
	b, err := t.call(to, port.RoleControl, rpc.TypeVote, t.CallTimeout, encodeVote(t.Votes.OutgoingRequest(*v)), nil)
	if err != nil {
		return err
	}
	return decodeVoteResponse(b, r)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(_ raft.ServerID, to raft.ServerAddress, v *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !t.Health.MayLead() {
		return ErrMustNotLead
	}
	b, err := t.call(to, port.RoleControl, rpc.TypePreVote, t.CallTimeout, encodePreVote(v), nil)
	if err != nil {
		return err
	}
	return decodePreVoteResponse(b, r)
}

// TimeoutNow makes another node start an election. This node's lease is suspended first, since the other node
// may win as soon as it receives the request.
func (t *Transport) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	t.acks.suspend()
	defer t.acks.suspend()
	t.Votes.RecordTransfer()
	b, err := t.call(to, port.RoleControl, rpc.TypeTimeoutNow, t.CallTimeout, appendRPCHeader(nil, q.RPCHeader), nil)
	if err != nil {
		return err
	}
	d := wire.Decode(b)
	r.RPCHeader = readRPCHeader(&d)
	return d.End()
}

// Inject implements raftgroup.Transport.
func (t *Transport) Inject(cmd any) {
	t.deliver(inbound{rpc: raft.RPC{Command: cmd}, done: func(raft.RPCResponse) {}})
}

// InvalidateAcks excludes a peer's responses to all requests sent so far from the lease.
func (t *Transport) InvalidateAcks(peer string) { t.acks.invalidate(peer) }

// AcksInvalidatedAt returns when InvalidateAcks was last called for a peer.
func (t *Transport) AcksInvalidatedAt(peer string) elapsed.Instant {
	t.acks.mu.Lock()
	defer t.acks.mu.Unlock()
	return t.acks.invalidatedAt[peer]
}

// Lease reports whether a quorum of voters, including selfID if it is one, accepted a request of term that
// was sent less than window ago.
func (t *Transport) Lease(term uint64, voters []string, selfID string, window time.Duration) LeaseState {
	return t.acks.lease(term, voters, selfID, window)
}

// InstallSnapshot sends a snapshot over its own connection. It blocks only Raft's replication goroutine for
// this follower; heartbeats and other followers are unaffected. If the leader steps down or the follower
// hangs, it ends when the connection closes or after bulkIdleTimeout. Raft retries, at first immediately and
// later about every 10 s.
func (t *Transport) InstallSnapshot(_ raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	t.sendAhead.reset(string(to)) // a follower that needs a snapshot lacks what was sent ahead
	ctx, cancel := t.context(port.HandshakeTimeout)
	c, err := t.DialBulk(ctx, string(to))
	cancel()
	if err != nil {
		t.awaitPeer(string(to), err, absentPeerSnapshotTimeout)
		return err
	}
	defer context.AfterFunc(t.ctx, func() { c.Close() })()
	s := sender{conn: c, timeout: t.BulkTimeout, rate: t.Rate, counters: t.Fetches}
	s.exemption = &rateExemption{replicatedBytes: &t.replicatedBytes, initialBytes: t.replicatedBytes.Load()}
	t.progress.recordSnapshot(string(to), q, false)
	b, err := s.send(t.ctx, t.Group, q, data)
	c.Close()
	if err != nil {
		t.progress.recordSnapshot(string(to), q, true)
		t.awaitPeer(string(to), err, absentPeerSnapshotTimeout)
		return fmt.Errorf("snapshot to node %s: %w", to, err)
	}
	return decodeInstallResponse(b, r)
}
