package history

import (
	"context"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/management/timeline"
	"warren/node/peers"
)

// A node sends its own events to its peers as they change. When a peer connects, it also gets the events of other nodes,
// which may be lost by then. Events may arrive twice and in any order.
const (
	eventsPerCall    = 100
	shareTimeout     = 5 * time.Second
	shareRetryDelay  = 3 * time.Second
	lastShareTimeout = 200 * time.Millisecond
)

// The response identifies the receiver's process.
var shareCall = remote.JSON[[]*timeline.Event, uint64](peers.Events)

// shareCursor is what a peer has received.
type shareCursor struct {
	processID uint64
	// own and foreign are the values of eventSet.sequence up to which it has this node's events, and all others.
	own, foreign uint64
	caughtUp     bool // it has had all events since it last connected
}

// PeerChanged reports that a peer has connected or disconnected. It does not wait for I/O.
func (r *Recorder) PeerChanged(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.cursors[id]
	if c != nil {
		r.cursors[id] = &shareCursor{processID: c.processID, own: c.own, foreign: c.foreign}
	}
	await.Wake(r.flushWanted)
	await.Wake(r.peersChanged)
	r.NoteActivity()
}

func (r *Recorder) shareLoop(ctx context.Context) {
	for {
		select {
		case <-r.shareWanted:
		case <-ctx.Done():
			return
		}
		await.Until(ctx, shareRetryDelay, func() bool { return r.shareWithAll(ctx) })
	}
}

// shareWithAll reports whether all connected peers are up to date.
func (r *Recorder) shareWithAll(ctx context.Context) bool {
	done := true
	peers.CallAll(r.cfg.Peers, func(peer string) (bool, error) { return r.shareWith(ctx, peer), nil }, func(_ string, ok bool, _ error) {
		done = done && ok
	})
	return done
}

func (r *Recorder) shareWith(ctx context.Context, peer string) bool {
	r.mu.Lock()
	if r.cursors[peer] == nil {
		r.cursors[peer] = &shareCursor{}
	}
	stored := r.cursors[peer]
	c, sequence := *stored, r.events.sequence
	events := c.missingEvents(&r.events)
	r.mu.Unlock()
	if c.caughtUp && len(events) == 0 {
		return true
	}
	processID, err := r.sendEvents(ctx, peer, events)
	switch {
	case err != nil:
		return false
	case c.own != 0 && processID != c.processID: // it has restarted, and may not have saved what it had received
		c = shareCursor{}
	case c.caughtUp:
		c.own = sequence
	default:
		c = shareCursor{processID: processID, own: sequence, foreign: sequence, caughtUp: true}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	*stored = c // without effect if PeerChanged has replaced the cursor
	return c.caughtUp
}

func (c *shareCursor) missingEvents(s *eventSet) (events []*timeline.Event) {
	since := c.foreign
	if c.caughtUp {
		since = c.own
	}
	for _, x := range s.changedSince(since) {
		if !c.caughtUp || x.NodeID == s.nodeID {
			events = append(events, x.Event)
		}
	}
	return events
}

// sendEvents makes at least one call.
func (r *Recorder) sendEvents(ctx context.Context, peer string, events []*timeline.Event) (processID uint64, err error) {
	for {
		n := min(len(events), eventsPerCall)
		callCtx, cancel := context.WithTimeout(ctx, shareTimeout)
		processID, err = shareCall.Send(callCtx, rpc.To(r.cfg.Peers, peer), events[:n])
		cancel()
		events = events[n:]
		if err != nil || len(events) == 0 {
			return processID, err
		}
	}
}

func (r *Recorder) receiveEvents(_ context.Context, _ string, events []*timeline.Event) (uint64, error) {
	if slices.Contains(events, nil) {
		return 0, remote.ErrMalformed
	}
	r.update(func(s *eventSet) {
		for _, e := range events {
			isFromBeforeCrash := e.NodeID == s.nodeID && e.State == timeline.Ongoing && s.own[e.Series()] != e.ID
			if isFromBeforeCrash {
				s.abandon(e, 0)
			} else {
				s.merge(e)
			}
		}
	})
	return r.processID, nil
}
