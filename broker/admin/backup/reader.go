package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

const (
	// captureTimeout is how long a leader may take to capture its group. It allows for an election and for
	// writing memory to disk.
	captureTimeout = 2 * time.Minute
	// keepAliveInterval is how often a Reader renews its captures.
	keepAliveInterval = idleTimeout / 6
	// reconnectTimeout is how long a node may be unreachable, and reconnectDelay the delay between attempts.
	reconnectTimeout = idleTimeout / 2
	reconnectDelay   = 200 * time.Millisecond
	// deletionRepeatsMax is how often the captures are repeated because of placement.sourceDeleted. It is
	// limited, because clients may delete such queues continually.
	deletionRepeatsMax = 3
)

// Reader reads the captures of all groups.
type Reader struct {
	peers       *peer.Peers
	captures    []captureRef
	unavailable []mq.GroupID // the groups that were not captured
	view        *meta.View   // selects the group whose capture of a queue is used
	placement   *placement
	origin      *fork.Message      // see Origin
	stop        context.CancelFunc // nil until the captures are renewed
	wg          sync.WaitGroup
}

type captureRef struct {
	group mq.GroupID
	peer.CaptureRef
}

// Metadata is the interface to this node's metadata replica.
type Metadata interface {
	// Located returns a View that contains every declaration and relocation that a group has acted on.
	Located(ctx context.Context) (meta.Current, error)
	// AwaitVisible returns once every live node has applied an index.
	AwaitVisible(ctx context.Context, index uint64) error
}

// Open asks the leaders of all groups to capture their groups at about the same time. The caller must close
// the Reader.
//
// A queue that is relocated meanwhile may be in the captures of both its groups, or in neither. Open
// therefore compares a View from before the captures with one from after, and repeats the captures until no
// relocation has ended in between. Each queue is then complete in the group that the later View names.
// It also repeats them if a group was added, to which a message may have been handed over.
//
// Groups without a majority are not captured. If they have queues, Open returns an UnavailableError, unless
// partial is set.
func Open(ctx context.Context, peers *peer.Peers, m Metadata, router Router, nowMs func() int64, partial bool) (*Reader, error) {
	before, err := m.Located(ctx)
	if err != nil {
		return nil, err
	}
	for deletionRepeats := 0; ; {
		if site := before.View().Site(); site.Role == meta.SiteStandby && site.Round == 0 {
			return nil, mq.Errorf(mq.PreconditionFailed, "this standby has not completed its first copy, or is catching up after its disk was full: wait, or back up its primary")
		}
		// A leader judges the destinations of its handovers by its own View.
		if err := m.AwaitVisible(ctx, before.View().Index()); err != nil {
			return nil, err
		}
		r, err := captureWithHolds(ctx, peers, before.View(), partial)
		if err != nil {
			return nil, err
		}
		after, err := m.Located(ctx)
		if err == nil && !partial {
			err = checkComplete(after.View(), r.unavailable)
		}
		sameRound := err == nil && before.View().Site().Round == after.View().Site().Round // of a standby
		if sameRound && !anyRelocated(before.View(), after.View()) && !anyGroupAdded(before.View(), after.View()) {
			r.view = after.View()
			err = r.loadPlacement(ctx, &placement{router: router, current: after, capturedAtMs: nowMs()}, before.View())
			if err == nil && !(r.placement.sourceDeleted && deletionRepeats < deletionRepeatsMax) {
				return r, nil
			}
			deletionRepeats++
		}
		r.Close(ctx)
		if err != nil {
			return nil, err
		}
		before = after
	}
}

// anyRelocated reports whether a queue has moved to another group since a View.
func anyRelocated(since, latest *meta.View) bool {
	for q := range latest.AllQueues() {
		if q.Arrived > since.Index() {
			return true
		}
	}
	return false
}

func anyGroupAdded(since, latest *meta.View) bool {
	return slices.ContainsFunc(latest.Groups(), func(g meta.Group) bool { return since.Group(g.ID) == nil })
}

// View returns the metadata that the messages belong to. It has every queue and stream that the Reader reads.
func (r *Reader) View() *meta.View { return r.view }

// Stamps returns the stamps of the captured messages, by queue.
func (r *Reader) Stamps() map[mq.QueueID]queue.Stamps {
	return r.placement.stamps
}

// newReader returns a Reader without captures, and the groups to capture: those that are available.
func newReader(ctx context.Context, peers *peer.Peers, v *meta.View, partial bool) (r *Reader, groups []mq.GroupID, err error) {
	for _, g := range v.Groups() {
		groups = append(groups, g.ID)
	}
	r = &Reader{peers: peers, unavailable: peers.Unavailable(ctx, groups...)}
	if err = ctx.Err(); err == nil && !partial {
		err = checkComplete(v, r.unavailable)
	}
	return r, slices.DeleteFunc(groups, func(g mq.GroupID) bool { return slices.Contains(r.unavailable, g) }), err
}

// captureGroups adds the captures of some groups, as far as they succeed. It returns the in-memory groups
// that their handovers go to.
func (r *Reader) captureGroups(ctx context.Context, groups []mq.GroupID) (transient []mq.GroupID, _ error) {
	responses := make([]captured, len(groups))
	err := inParallel(len(groups), func(i int) (err error) {
		responses[i], err = captureCall.Send(ctx, r.peers.ToLeader(peer.In(groups[i])), struct{}{})
		return err
	})

	for i, response := range responses {
		if response.Node != "" {
			r.captures = append(r.captures, captureRef{groups[i], response.CaptureRef})
		}
		for _, g := range response.transient {
			if !slices.Contains(transient, g) {
				transient = append(transient, g)
			}
		}
	}
	return transient, err
}

func (r *Reader) startKeepAlive(ctx context.Context) {
	ctx, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	r.wg.Go(func() { r.keepAlive(ctx) })
}

func (r *Reader) keepAlive(ctx context.Context) {
	tick := time.NewTicker(keepAliveInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, c := range r.captures {
			r.sendControl(ctx, c, keepAliveCall) // the next read reports any error
		}
	}
}

func (r *Reader) sendControl(ctx context.Context, c captureRef, call remote.Call[uint64, struct{}]) {
	ctx, cancel := context.WithTimeout(ctx, keepAliveInterval)
	defer cancel()
	_, _ = call.Send(ctx, r.peers.ToNode(c.Node), c.Number)
}

// Close releases the captures.
func (r *Reader) Close(ctx context.Context) {
	if r.stop != nil {
		r.stop()
	}
	r.wg.Wait()
	for _, c := range r.captures {
		r.sendControl(context.WithoutCancel(ctx), c, releaseCall) // on failure, the capture expires
	}
}

// Each calls f with every queued message, ordered by group, queue and position, until f returns an error. The
// redirected messages follow, so a queue can recur, with higher positions. f may retain the message. Each must
// be the last read.
func (r *Reader) Each(ctx context.Context, f func(mq.QueueID, *mq.Stored) error) error {
	pl, lastSeqs := r.placement, map[mq.QueueID]mq.Seq{}
	for _, c := range r.captures {
		if c.group.Streams() || isTransient(c.group) {
			continue
		}
		if err := r.emitEntries(ctx, c, f); err != nil {
			return err
		}
		which := selectOnce
		if slices.ContainsFunc(pl.sources, func(s source) bool { return s.capture == c }) {
			which = selectAll
		}
		if err := r.readMessages(ctx, c, 0, which, func(id mq.QueueID, m *mq.Stored, x *record) error {
			if !c.isHomeOf(r.view, id) {
				return nil // a copy of a queue that lives in another group
			}
			if p, err := pl.progressOf(c.group, x); err != nil || !pl.staysInSource(id, x, &p) {
				return err
			}
			lastSeqs[id] = m.Seq
			return f(id, m)
		}); err != nil {
			return err
		}
	}
	if err := r.emitRedirected(ctx, lastSeqs, f); err != nil {
		return err
	}
	return ctx.Err()
}

type messageFunc func(mq.QueueID, *mq.Stored, *record) error

// readMessages calls f with the selected messages of a capture, beginning with those of a queue.
func (r *Reader) readMessages(ctx context.Context, c captureRef, first mq.QueueID, which selection, f messageFunc) error {
	pos, lastProgress := position{queue: first}, time.Now()
	for {
		response, err := r.fetchPage(ctx, c, pos, which)
		if err == nil && len(response) == 0 {
			return nil
		}
		prevPos := pos
		if err == nil {
			err = r.readPage(ctx, c.Node, response, &pos, f)
		}
		if pos != prevPos {
			lastProgress = time.Now()
		}
		if err = r.backOff(ctx, err, lastProgress); err != nil {
			return fmt.Errorf("group %d: %w", c.group, err)
		}
	}
}

// connectionError wraps the loss of a connection. The request may be retried.
type connectionError struct{ error }

// backOff waits before a retry if err is a connectionError and reconnectTimeout has not passed. Otherwise it
// returns err.
func (r *Reader) backOff(ctx context.Context, err error, lastProgress time.Time) error {
	if _, ok := errors.AsType[connectionError](err); !ok || time.Since(lastProgress) > reconnectTimeout {
		return err
	}
	timer := time.NewTimer(reconnectDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (r *Reader) fetchPage(ctx context.Context, c captureRef, pos position, which selection) ([]byte, error) {
	call := selectedPageCall
	if which == selectOnce {
		call = pageCall
	}
	b, err := call.Send(ctx, r.peers.ToNode(c.Node), pageQuery{capture: c.Number, from: pos, which: which})
	return b, classifyError(err)
}

// ask sends a request to the node that has a capture, and repeats it after a lost connection.
func (r *Reader) ask[Q, R any](ctx context.Context, call remote.Call[Q, R], c captureRef, query Q) (R, error) {
	for start := time.Now(); ; {
		response, err := call.Send(ctx, r.peers.ToNode(c.Node), query)
		if err == nil {
			return response, nil
		}
		if err = r.backOff(ctx, classifyError(err), start); err != nil {
			return response, err
		}
	}
}

// classifyError wraps err in a connectionError unless the remote node returned it.
func classifyError(err error) error {
	if _, isRemote := errors.AsType[*mq.Error](err); err == nil || isRemote || errors.Is(err, remote.ErrMalformed) {
		return err
	}
	return connectionError{err}
}

// readPage calls f with each message of a response, and advances pos past it.
func (r *Reader) readPage(ctx context.Context, from mq.NodeID, response []byte, pos *position, f messageFunc) error {
	var lastAddress []byte
	for p := fields.Read(response); p.More(); {
		x := readRecord(&p, &lastAddress)
		q := mq.QueueID(p.Uint())
		m, rest, ok := mq.ParseStored(p.Rest())
		if !ok {
			return peer.ErrFrame
		}
		p.Skip(rest)
		if p.Byte() == peer.GotLent {
			body := peer.ReadBody(from, &p)
			if body == nil {
				return peer.ErrFrame
			}
			var err error
			if m.Content, err = r.peers.Fetch(ctx, body); err != nil {
				return connectionError{err}
			}
		} else if m.Content, ok = mq.ParseContent(p.Bytes()); !ok || p.Err() != nil {
			return peer.ErrFrame
		}
		if err := f(q, &m, &x); err != nil {
			return err
		}
		*pos = position{q, m.Seq + 1}
	}
	return nil
}
