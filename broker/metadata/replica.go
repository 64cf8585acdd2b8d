package metadata

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/metadata/unlogged"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/internal/fields"
	"warren/internal/wallclock"
	"warren/mq"
)

// Replica is this node's replica of the metadata. While it leads, it also proposes changes and waits for them
// to become visible.
type Replica struct {
	peers         *peer.Peers
	slog          *slog.Logger
	clock         wallclock.Clock
	level         int // the feature level that this node advertises
	holdsLevel    bool
	fatal         func(error) // terminates the process
	Lease         *ViewLease
	Unlogged      *unlogged.Overlay
	onChange      func([]meta.Change) // called in order, after the View has them; must not block
	onEvent       func(mq.Event)
	editsWanted   func() bool
	reportApplied func(index uint64) // sends the applied index to the leader
	ready         chan struct{}
	proposals     chan proposal // read by run
	done          chan struct{}
	stopOnce      sync.Once
	wg            sync.WaitGroup

	view          atomic.Pointer[meta.View]
	loggedView    atomic.Pointer[meta.View] // view without the unlogged changes
	lastApplied   atomic.Pointer[appliedEntry]
	admission     *admission
	backstop      *budget.Backstop
	notifiedIndex atomic.Uint64 // onChange has been called for all changes up to this index
	visibleIndex  atomic.Uint64 // every live node is known to have applied this index

	mu          sync.Mutex
	log         Log
	state       stateMachine  // touched by Apply and Restore only
	viewChanged chan struct{} // closed and replaced with each new View
	leaderTerm  uint64        // 0 while following
	visibility  *visibility   // for the current term

	digests digests
}

// Log is the log of the metadata group.
type Log interface {
	peer.GroupLog
	// CommitIndex returns the newest index that this node knows to be committed.
	CommitIndex() uint64
	// WaitApplied waits until this node has applied the entry at index.
	WaitApplied(ctx context.Context, index uint64) error
}

// stateMachine is a *meta.State. The interface keeps the compiler from building the State's generic tables
// again in each package that can reach a Replica.
type stateMachine interface {
	Apply(index, term uint64, entry []byte) ([]meta.Result, []meta.Change, error)
	ReportEdits(on bool)
	Index() uint64
	View() *meta.View
}

// Options configures a Replica.
type Options struct {
	Clock      wallclock.Clock
	Log        *slog.Logger
	Level      int         // the feature level that this node advertises
	HoldsLevel bool        // the node's configuration holds the cluster's level
	Fatal      func(error) // terminates the process
	// Changed is called with the changes of applied entries, in order, after the View contains them. It must
	// not block.
	Changed func([]meta.Change)
	Note    func(mq.Event) // receives the events of requested changes; may be nil
	// Watched, if set, reports whether Changed needs meta.Edited changes. They are reported only on
	// the node that proposed their entry as the leader, and never for a replayed entry or a snapshot.
	Watched  func() bool
	Backstop *budget.Backstop // may be nil
}

// New returns an empty replica. Start attaches its log.
func New(peers *peer.Peers, o Options) *Replica {
	m := &Replica{
		peers: peers, slog: o.Log.With("group", "metadata"), clock: o.Clock, level: o.Level, holdsLevel: o.HoldsLevel, fatal: o.Fatal, onChange: o.Changed, onEvent: o.Note, ready: make(chan struct{}),
		proposals: make(chan proposal, maxPendingProposals), done: make(chan struct{}),
		editsWanted: o.Watched, state: meta.New(), viewChanged: make(chan struct{}),
	}
	if m.onEvent == nil {
		m.onEvent = func(mq.Event) {}
	}
	if m.editsWanted == nil {
		m.editsWanted = func() bool { return false }
	}
	m.reportApplied, m.Lease = m.ReportApplied, newViewLease(m)
	m.view.Store(m.state.View())
	m.loggedView.Store(m.state.View())
	m.Unlogged = unlogged.New(peers, unlogged.Host{Watch: m.Watch, Publish: m.setView, Commit: m.commit, EditsWanted: m.editsWanted})
	m.admission, m.backstop = newAdmission(), o.Backstop
	m.lastApplied.Store(&appliedEntry{})
	return m
}

// NowMs returns the cluster's time, for dating a change.
func (m *Replica) NowMs() int64 { return m.clock.LatestMs() }

// View returns the newest state that this node has applied. A View is immutable.
func (m *Replica) View() *meta.View { return m.view.Load() }

// Start attaches the log and starts the proposer goroutine.
func (m *Replica) Start(log Log) {
	m.mu.Lock()
	m.log = log
	m.mu.Unlock()
	close(m.ready)
	m.wg.Go(m.run)
}

type applyResult struct {
	index   uint64
	results []meta.Result
}

// Apply applies committed entries and returns the result of each.
func (m *Replica) Apply(batch []peer.LogEntry) []any {
	out := make([]any, len(batch))
	var changes []meta.Change
	editsWanted, ledTerm, reportsEdits := m.editsWanted(), m.lastLedTerm(), false
	for i, e := range batch {
		if e.Index > m.digests.Next { // only this goroutine writes Next
			m.captureDigestView(e.Index)
		}
		reportsEdits = editsWanted && e.Term == ledTerm // only this process can have proposed the entries of a term that it led
		m.state.ReportEdits(reportsEdits)
		results, c, err := m.state.Apply(e.Index, e.Term, e.Data)
		if err != nil {
			m.exitIfUnsupported(m.state.View().Level())
			panic(fmt.Sprintf("metadata entry %d of term %d cannot be applied: %v", e.Index, e.Term, err))
		}
		out[i] = applyResult{m.state.Index(), results}
		m.appendApplied(&appliedEntry{entry: bytes.Clone(e.Data), results: results})
		changes = append(changes, c...)
	}
	m.publish(changes, reportsEdits)
	return out
}

// publish makes the new state the base of the View, and reports its index to the leader.
func (m *Replica) publish(changes []meta.Change, reportsEdits bool) {
	v := m.state.View()
	m.loggedView.Store(v)
	m.Unlogged.Rebase(v, changes, reportsEdits)
	m.notifiedIndex.Store(v.Index())
	m.reportApplied(v.Index())
}

// setView stores a new View and notifies local subscribers. The Overlay serializes its calls.
func (m *Replica) setView(v *meta.View, changes []meta.Change) {
	m.view.Store(v)
	m.mu.Lock()
	close(m.viewChanged)
	m.viewChanged = make(chan struct{})
	m.mu.Unlock()
	if len(changes) > 0 {
		m.onChange(changes)
	}
}

// NotifiedIndex returns the index up to which Options.Changed has been called. The View may be newer.
func (m *Replica) NotifiedIndex() uint64 { return m.notifiedIndex.Load() }

const notifyPollInterval = time.Millisecond

// AwaitNotified blocks until Options.Changed has been called for all changes in the current View.
func (m *Replica) AwaitNotified(ctx context.Context) error {
	for index := m.View().Index(); m.NotifiedIndex() < index; {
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

// Lead is called when this node becomes the leader. It announces the term to all nodes.
func (m *Replica) Lead(term uint64) {
	<-m.ready
	m.mu.Lock()
	m.leaderTerm, m.digests.lastLedTerm = term, term
	m.visibility = newVisibility(m.peers, m.View(), m.slog)
	m.mu.Unlock()
	for _, to := range append([]mq.NodeID{m.peers.Self()}, m.peers.Peers()...) {
		m.peers.Send(to, peer.LeadFrame(mq.MetadataGroup, term))
	}
	m.slog.Debug("serving as leader", "term", term)
}

// Follow is called when this node loses leadership.
func (m *Replica) Follow() {
	m.mu.Lock()
	v := m.visibility
	m.leaderTerm, m.visibility = 0, nil
	m.mu.Unlock()
	if v != nil {
		v.close()
		peer.Resign(m.peers, mq.MetadataGroup, peer.Resignation{})
		m.slog.Debug("stopped serving as leader")
	}
}

func (m *Replica) leaderState() (term uint64, v *visibility) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaderTerm, m.visibility
}

// lastLedTerm returns the latest term that this process has led, or 0.
func (m *Replica) lastLedTerm() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.digests.lastLedTerm
}

// PeerUp is called when a connection to a node is established.
func (m *Replica) PeerUp(id mq.NodeID) {
	if term, v := m.leaderState(); v != nil {
		m.peers.Send(id, peer.LeadFrame(mq.MetadataGroup, term))
	}
}

// PeerDown is called when the connection to a node is lost.
func (m *Replica) PeerDown(id mq.NodeID) {
	if _, v := m.leaderState(); v != nil {
		v.removeNode(id)
	}
}

// HandleApplied handles a FrameApplied: a node's applied index and levelReport.
func (m *Replica) HandleApplied(from mq.NodeID, p *fields.Reader) {
	index, level, holds := p.Uint(), p.Uint(), p.Bool()
	if _, v := m.leaderState(); v != nil && p.Err() == nil {
		v.recordApplied(from, index, levelReport{int(min(level, math.MaxInt32)), holds})
	}
}

func (m *Replica) isStopped() bool {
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
	m.Unlogged.Stop()
	m.wg.Wait()
}

// ReportApplied sends this node's applied index and level to the metadata leader.
func (m *Replica) ReportApplied(index uint64) {
	if leader, ok := m.peers.Leader(mq.MetadataGroup); ok {
		frame := fields.AppendUint(fields.AppendUint([]byte{peer.FrameApplied}, index), uint64(m.level))
		m.peers.Send(leader.Node, fields.AppendBool(frame, m.holdsLevel))
	}
}
