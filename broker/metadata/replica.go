package metadata

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Replica is this node's replica of the metadata, and while it leads, the
// place where changes are proposed and their visibility is awaited.
type Replica struct {
	peers         *peer.Peers
	slog          *slog.Logger
	nowMs         func() int64
	level         int         // that this node says it knows
	fatal         func(error) // ends the process, which cannot go on
	Lease         *ViewLease
	onChange      func([]meta.Change) // called in order, after the View has them; must not block
	onEvent       func(mq.Event)
	watched       func() bool
	reportApplied func(index uint64) // tells the leader how far this replica is
	ready         chan struct{}
	proposals     chan proposal // to run
	inFlight      chan struct{} // has as many in it as entries are in flight
	done          chan struct{}
	stopOnce      sync.Once
	wg            sync.WaitGroup

	view          atomic.Pointer[meta.View]
	last          atomic.Pointer[appliedEntry]
	notifiedIndex atomic.Uint64 // everybody here has heard of the changes up to there
	visibleIndex  atomic.Uint64 // every live node has applied that much, as far as is known here

	mu          sync.Mutex
	log         peer.GroupLog
	state       *meta.State   // touched by Apply and Restore only
	viewChanged chan struct{} // closed and replaced whenever the View moves on
	leaderTerm  uint64        // term; 0 while following
	visible     *visibility   // of the term

	digests digests
}

// Options are what a replica of the metadata needs besides its peers.
type Options struct {
	NowMs func() int64 // wall clock in milliseconds
	Log   *slog.Logger
	Level int         // that this node says it knows
	Fatal func(error) // ends the process, which cannot go on
	// Changed hears what entries did, in their order, after the View has them. It must
	// not block.
	Changed func([]meta.Change)
	Note    func(mq.Event) // hears who has asked for which change; nil for nobody
	// Watched, if set, reports whether Changed needs meta.Edited changes. They are reported only on
	// the node that proposed their entry as the leader, and never for a replayed entry or a snapshot.
	Watched func() bool
}

// New returns a replica that knows nothing yet; Start gives it a log.
func New(peers *peer.Peers, o Options) *Replica {
	m := &Replica{
		peers: peers, slog: o.Log.With("group", "metadata"), nowMs: o.NowMs, level: o.Level, fatal: o.Fatal, onChange: o.Changed, onEvent: o.Note, ready: make(chan struct{}),
		proposals: make(chan proposal, maxPendingProposals), inFlight: make(chan struct{}, maxEntriesInFlight), done: make(chan struct{}),
		watched: o.Watched, state: meta.New(), viewChanged: make(chan struct{}),
	}
	if m.onEvent == nil {
		m.onEvent = func(mq.Event) {}
	}
	if m.watched == nil {
		m.watched = func() bool { return false }
	}
	m.reportApplied, m.Lease = m.ReportApplied, newViewLease(m)
	m.view.Store(m.state.View())
	m.last.Store(&appliedEntry{})
	return m
}

// View is the newest state that this node has applied. It never changes.
func (m *Replica) View() *meta.View { return m.view.Load() }

// Start gives the metadata its log.
func (m *Replica) Start(log peer.GroupLog) {
	m.mu.Lock()
	m.log = log
	m.mu.Unlock()
	close(m.ready)
	m.wg.Go(m.run)
}

// applyResult is the result of a metadata entry: where it is, and what became
// of its operations.
type applyResult struct {
	index   uint64
	results []meta.Result
}

// Apply takes committed entries, and answers what became of each.
func (m *Replica) Apply(batch []peer.LogEntry) []any {
	out := make([]any, len(batch))
	var changes []meta.Change
	watched, led := m.watched(), m.lastLedTerm()
	for i, e := range batch {
		if e.Index > m.digests.Next { // which only this goroutine changes
			m.captureDigestView(e.Index)
		}
		m.state.ReportEdits(watched && e.Term == led) // a term has one leader, and ends with its process
		results, c, err := m.state.Apply(e.Index, e.Term, e.Data)
		if err != nil {
			m.exitIfUnsupported(m.state.View().Level())
			panic(fmt.Sprintf("metadata entry %d of term %d cannot be applied: %v", e.Index, e.Term, err))
		}
		out[i] = applyResult{e.Index, results}
		m.appendApplied(&appliedEntry{entry: bytes.Clone(e.Data), results: results})
		changes = append(changes, c...)
	}
	m.publish(changes)
	return out
}

// publish makes the state visible on this node and says so.
func (m *Replica) publish(changes []meta.Change) {
	v := m.state.View()
	m.view.Store(v)
	m.mu.Lock()
	close(m.viewChanged)
	m.viewChanged = make(chan struct{})
	m.mu.Unlock()
	if len(changes) > 0 {
		m.onChange(changes)
	}
	m.notifiedIndex.Store(v.Index())
	m.reportApplied(v.Index())
}

// Followed is the index up to which all of this node has heard of changes. The View may be newer.
func (m *Replica) Followed() uint64 { return m.notifiedIndex.Load() }

// notifyPollInterval is how often AwaitFollowed looks.
const notifyPollInterval = time.Millisecond

// AwaitFollowed returns once all of this node has heard of the changes that are in its View now.
func (m *Replica) AwaitFollowed(ctx context.Context) error {
	for index := m.View().Index(); m.Followed() < index; {
		wait := time.NewTimer(notifyPollInterval)
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return ctx.Err()
		}
	}
	return nil
}

// Watch returns the View, and a channel that is closed when there is a newer one.
func (m *Replica) Watch() (*meta.View, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.View(), m.viewChanged
}

// Await returns once this node has applied index.
func (m *Replica) Await(ctx context.Context, index uint64) error {
	for {
		v, changed := m.Watch()
		if v.Index() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Lead makes this node the one that proposes changes.
func (m *Replica) Lead(term uint64) {
	<-m.ready
	m.mu.Lock()
	m.leaderTerm, m.digests.lastLedTerm = term, term
	m.visible = newVisibility(m.peers, m.View(), m.slog)
	m.mu.Unlock()
	f := fields.AppendUint(fields.AppendUint([]byte{peer.FrameLead}, uint64(mq.MetadataGroup)), term)
	m.peers.Send(m.peers.Self(), f)
	for _, p := range m.peers.Peers() {
		m.peers.Send(p, append([]byte(nil), f...))
	}
	m.slog.Debug("serving as leader", "term", term)
}

// Follow ends that.
func (m *Replica) Follow() {
	m.mu.Lock()
	v := m.visible
	m.leaderTerm, m.visible = 0, nil
	m.mu.Unlock()
	if v != nil {
		v.close()
		m.slog.Debug("stopped serving as leader")
	}
}

func (m *Replica) leader() (term uint64, v *visibility) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaderTerm, m.visible
}

// lastLedTerm returns the latest term that this process has led, or 0.
func (m *Replica) lastLedTerm() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.digests.lastLedTerm
}

// PeerUp hears that frames can be exchanged with a node (again).
func (m *Replica) PeerUp(id mq.NodeID) {
	if term, v := m.leader(); v != nil {
		m.peers.Send(id, fields.AppendUint(fields.AppendUint([]byte{peer.FrameLead}, uint64(mq.MetadataGroup)), term))
	}
}

// PeerDown hears that the connection to a node is lost.
func (m *Replica) PeerDown(id mq.NodeID) {
	if _, v := m.leader(); v != nil {
		v.removeNode(id)
	}
}

// Applied hears how far a node's metadata is, and what level it knows; a build
// from before levels says nothing of that.
func (m *Replica) Applied(from mq.NodeID, p *fields.Reader) {
	index, level := p.Uint(), uint64(1)
	if p.More() {
		level = p.Uint()
	}
	if _, v := m.leader(); v != nil && p.Err() == nil {
		v.recordApplied(from, index, int(min(level, math.MaxInt32)))
	}
}

// Serve answers a question to the metadata leader.
func (m *Replica) Serve(a peer.Request, kind byte, p *fields.Reader) {
	_, v := m.leader()
	if v == nil {
		a.NotLead()
		return
	}
	switch kind {
	case peer.CallReadIndex:
		// Every change that was ever acknowledged is applied here, as long as
		// nobody else leads; the lease says so.
		if !m.log.Lease() {
			a.TryAgain()
			return
		}
		m.readIndex(v, a, p)
	case peer.CallPropose:
		m.propose(a, p.Rest())
	default:
		a.Fail(peer.ErrFrame)
	}
}

// What a node can want with CallReadIndex, besides the index. An older build says
// and wants nothing.
const (
	readPlain   = iota
	readLease   // a lease on its View: milliseconds follow the index in the answer
	readVisible // an answer once every live node has applied the index that follows
)

// readIndex answers with how far this leader is. Runs under its lease.
func (m *Replica) readIndex(v *visibility, a peer.Request, p *fields.Reader) {
	want := uint64(readPlain)
	if p.More() {
		want = p.Uint()
	}
	switch want {
	case readLease:
		index, term := v.grant(a.From, m.View)
		a.OK(fields.AppendUint(fields.AppendUint(nil, index), uint64(term.Milliseconds())))
	case readVisible:
		index := p.Uint()
		if p.Err() != nil {
			a.Fail(peer.ErrFrame)
			return
		}
		if index > m.View().Index() { // who asks was faster to apply it
			a.TryAgain()
			return
		}
		v.await(index, func(visible bool) {
			if visible {
				a.OK(fields.AppendUint(nil, index))
			} else {
				a.TryAgain()
			}
		})
	default:
		a.OK(fields.AppendUint(nil, m.View().Index()))
	}
}

// propose takes in the operations of one node. They are committed with those
// of others in one entry, and answered when every live node has applied them.
//
// Duplicates are not detected here: see ProposeOnce. A node repeats a request only
// after "not leading", "try again" or the loss of the connection. The earlier
// request then stands before the later one in the log, or in an entry of an
// earlier term that can no longer be committed; the term in the entry voids it
// if it is appended later still.
func (m *Replica) propose(a peer.Request, ops []byte) {
	if m.View().IsForgotten(a.From) { // it hears soon why it may change nothing
		a.TryAgain()
		return
	}
	parsed, err := meta.ParseOps(ops)
	if err != nil {
		a.Fail(fmt.Errorf("operations of node %s: %w", a.From, err))
		return
	}
	if slices.ContainsFunc(parsed, func(op meta.Op) bool { return m.isStaleDeletion(a.From, op) }) {
		a.TryAgain() // its node confirms the deletion again
		return
	}
	select {
	case m.proposals <- proposal{a, parsed, len(ops)}:
	default:
		a.TryAgain() // its node asks again in a moment
	}
}

// isStaleDeletion reports whether op is a deletion by a node that no longer leads the queue's group. The
// request was delayed, and the next leader may have confirmed messages since.
func (m *Replica) isStaleDeletion(from mq.NodeID, op meta.Op) bool {
	deletion, ok := op.(meta.QueueDeleteIf)
	if !ok {
		return false
	}
	leader, known := m.peers.Leader(deletion.Group)
	return known && leader.Node != from
}

// proposal are the operations of one node that wait to be proposed.
type proposal struct {
	request peer.Request
	ops     []meta.Op
	bytes   int
}

const (
	// maxPendingProposals is how many callers may wait for the proposer.
	maxPendingProposals = 4096
	// maxEntriesInFlight is how many entries are in flight: while they are, what arrives
	// gathers into the next one. An entry costs every node a transaction of its
	// log and two syncs, whatever is in it; a second one in flight would not be
	// sent before the first is answered, and share the changes with it.
	maxEntriesInFlight = 1
	// maxEntryBytes is how large an entry grows by what gathers. One that no frame between
	// nodes can carry would never be replicated, nor anything behind it.
	maxEntryBytes = 1 << 20
)

// run proposes what comes in, as much as there is in one entry, until stop.
// Frames must not wait for the log: it can take a second to say no.
func (m *Replica) run() {
	var first *proposal
	for {
		if first == nil {
			select {
			case w := <-m.proposals:
				first = &w
			case <-m.done:
				return
			}
		}
		select {
		case m.inFlight <- struct{}{}:
		case <-m.done:
			return
		}
		var all []proposal
		all, first = m.collectBatch(*first)
		m.proposeEntry(all)
	}
}

// stopped reports whether stop was called.
func (m *Replica) stopped() bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

// Stop ends run and waits for it.
func (m *Replica) Stop() {
	m.stopOnce.Do(func() { close(m.done) })
	m.wg.Wait()
}

// collectBatch takes what is waiting, up to what fits into an entry. The next does
// not fit any more, if it is not nil.
func (m *Replica) collectBatch(first proposal) (all []proposal, next *proposal) {
	all = append(all, first)
	for ops, bytes := len(first.ops), first.bytes; ; {
		select {
		case w := <-m.proposals:
			if ops, bytes = ops+len(w.ops), bytes+w.bytes; ops > meta.OpsMax || bytes > maxEntryBytes {
				return all, &w
			}
			all = append(all, w)
		default:
			return all, nil
		}
	}
}

// proposeEntry makes one entry of what it is given. busy has room again once
// that is answered.
func (m *Replica) proposeEntry(all []proposal) {
	term, v := m.leader()
	if v == nil {
		<-m.inFlight
		for _, w := range all {
			w.request.NotLead()
		}
		return
	}
	all, ops := m.withoutRemoved(all)
	if len(all) == 0 {
		<-m.inFlight
		return
	}
	entry := meta.AppendEntry(nil, term, m.nowMs(), ops...)
	m.log.Propose(entry, func(result any, err error) {
		<-m.inFlight
		c, ok := result.(applyResult)
		for _, w := range all {
			if err != nil || !ok {
				w.request.TryAgain()
				continue
			}
			m.respondWhenVisible(v, w.request, c.index, c.results[:len(w.ops)])
			c.results = c.results[len(w.ops):]
		}
	})
}

// withoutRemoved refuses the requests that would make a removed node a member again, and returns the others
// with their operations. The state machine accepts a NodePut of any node, and the check in propose misses a
// removal that is not applied yet. Here every earlier entry is applied, since only one is in flight.
func (m *Replica) withoutRemoved(all []proposal) (kept []proposal, ops []meta.Op) {
	v := m.View()
	registersRemoved := func(op meta.Op) bool {
		put, ok := op.(meta.NodePut)
		return ok && (v.IsForgotten(put.ID) || slices.Contains(ops, meta.Op(meta.NodeRemove{ID: put.ID})))
	}
	for _, w := range all {
		if slices.ContainsFunc(w.ops, registersRemoved) {
			w.request.TryAgain()
			continue
		}
		kept, ops = append(kept, w), append(ops, w.ops...)
	}
	return kept, ops
}

// respondWhenVisible tells one node what became of its operations, once they are visible.
func (m *Replica) respondWhenVisible(v *visibility, a peer.Request, index uint64, results []meta.Result) {
	for i := range results {
		if results[i].Stale {
			a.TryAgain()
			return
		}
	}
	reply := meta.AppendResults(fields.AppendUint(nil, index), results)
	v.await(index, func(visible bool) {
		if visible {
			a.OK(reply)
		} else {
			a.TryAgain() // committed; the next leader finds it done, and knows who has applied it
		}
	})
}

// ReportApplied tells the metadata leader how far this node is, and what it knows.
func (m *Replica) ReportApplied(index uint64) {
	if k, ok := m.peers.Leader(mq.MetadataGroup); ok {
		m.peers.Send(k.Node, fields.AppendUint(fields.AppendUint([]byte{peer.FrameApplied}, index), uint64(m.level)))
	}
}
