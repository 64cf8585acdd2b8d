package fanout

import (
	"context"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/mqtt"
)

// A node sends the changes of its tables to its peers, and the whole tables over each new connection:
//
//	peer.FrameFilters | uvarint version | changes until the end
//	change: u8 op | uvarint queue | filter
//
// A peer applies a frame and returns its version in a peer.FrameFiltersAck. Frames are lost only with their
// connection, and the peer then regards its copies as stale until it has the whole tables again.
const (
	opBegin  = 1 + iota // empties a copy, and marks it as stale
	opAdd               // a filter has its first subscriber
	opRemove            // a filter has lost its last subscriber
	opEnd               // marks a copy as current
)

const (
	// frameBytes is the size at which a frame is sent without waiting for further changes.
	frameBytes = 128 << 10
	// A subscription waits for a disconnected peer to notice the loss, for at most noticeWaitMax.
	noticeWaitMax, noticeCheckInterval = 2 * time.Second, 50 * time.Millisecond
)

// replication is the state of sending this node's tables. Hub.mu guards it.
type replication struct {
	changeCount  uint64               // the version of the tables
	unsent       []byte               // encoded changes
	acknowledged map[mq.NodeID]uint64 // the version that each connected peer has applied
	progress     chan struct{}        // closed and replaced when acknowledged changes
}

func appendChange(dst []byte, op byte, id mq.QueueID, filter string) []byte {
	return fields.AppendString(fields.AppendUint(append(dst, op), uint64(id)), filter)
}

func newFrame(version uint64, changes []byte) []byte {
	return append(fields.AppendUint(append(make([]byte, 0, 11+len(changes)), peer.FrameFilters), version), changes...)
}

// recordLocked shows a change of t to this node's router at once, and to the peers soon. It returns the version.
func (h *Hub) recordLocked(t *table, op byte, filter string) uint64 {
	h.Copies.put(t.queue.ID, filterCopy{filters: t.filters, current: true}, h.options.Meta)
	h.changeCount++
	if len(h.acknowledged) == 0 {
		return h.changeCount
	}
	if h.unsent == nil {
		go func() { // the changes that are made until it runs share a frame
			h.mu.Lock()
			defer h.mu.Unlock()
			h.flushLocked()
		}()
	}
	if h.unsent = appendChange(h.unsent, op, t.queue.ID, filter); len(h.unsent) >= frameBytes {
		h.flushLocked()
	}
	return h.changeCount
}

func (h *Hub) flushLocked() {
	if h.unsent == nil {
		return
	}
	for node := range h.acknowledged {
		h.options.Peers.Send(node, newFrame(h.changeCount, h.unsent))
	}
	h.unsent = nil
}

// PeerUp sends the whole tables over a new connection to another node.
func (h *Hub) PeerUp(node mq.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.flushLocked()
	h.acknowledged[node] = 0
	var changes []byte
	for _, t := range h.tables {
		changes = appendChange(changes, opBegin, t.queue.ID, "")
		for filter := range t.filters.All() {
			if changes = appendChange(changes, opAdd, t.queue.ID, filter); len(changes) >= frameBytes {
				h.options.Peers.Send(node, newFrame(0, changes))
				changes = changes[:0]
			}
		}
		changes = appendChange(changes, opEnd, t.queue.ID, "")
	}
	if len(changes) > 0 {
		h.options.Peers.Send(node, newFrame(h.changeCount, changes))
	}
}

// PeerDown handles the loss of a connection, and of the frames on it.
func (h *Hub) PeerDown(node mq.NodeID) {
	h.Copies.markStale(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.acknowledged, node)
	h.signalProgressLocked()
}

func (h *Hub) signalProgressLocked() {
	close(h.progress)
	h.progress = make(chan struct{})
}

// HandleFilters handles a peer.FrameFilters. After a malformed frame, the sender's copies are stale.
func (h *Hub) HandleFilters(from mq.NodeID, p *fields.Reader) {
	version, changed := p.Uint(), map[mq.QueueID]*filterCopy{}
	for p.More() {
		op, id, filter := p.Byte(), mq.QueueID(p.Uint()), p.Text()
		table := changed[id]
		if table == nil {
			table = new(h.Copies.get(id))
			changed[id] = table
		}
		switch {
		case op == opBegin:
			*table = filterCopy{owner: from}
		case op == opAdd && mqtt.CheckFilter(filter) == nil:
			table.filters.Put(filter, nil)
		case op == opRemove:
			table.filters.Delete(filter)
		case op == opEnd:
			table.current = true
		default:
			p.Fail()
		}
	}
	if p.Err() != nil {
		h.Copies.markStale(from)
		clear(changed)
	}
	for id, table := range changed {
		h.Copies.put(id, *table, h.options.Meta)
	}
	h.options.Peers.Send(from, fields.AppendUint([]byte{peer.FrameFiltersAck}, version))
}

// HandleAck handles a peer.FrameFiltersAck.
func (h *Hub) HandleAck(from mq.NodeID, p *fields.Reader) {
	version := p.Uint()
	h.mu.Lock()
	defer h.mu.Unlock()
	if applied, connected := h.acknowledged[from]; connected && version > applied {
		h.acknowledged[from] = version
		h.signalProgressLocked()
	}
}

// awaitPeers returns when each connected peer has applied a version, and each other live node knows that its copy
// is stale.
func (h *Hub) awaitPeers(ctx context.Context, version uint64) error {
	for noticeWait := time.Duration(0); ; {
		behind, unaware, progress := h.checkPeers(version)
		var recheck <-chan time.Time
		switch {
		case behind:
		case unaware && noticeWait < noticeWaitMax:
			recheck = time.After(noticeCheckInterval)
		default:
			return nil
		}
		select {
		case <-progress:
		case <-recheck:
			noticeWait += noticeCheckInterval
		case <-ctx.Done():
			return &mq.Error{Code: mq.InternalError, Text: "timed out waiting for another node to learn of the subscription; try again", ChannelOnly: true}
		}
	}
}

// checkPeers reports whether a connected peer lacks a version, and whether a disconnected one may still trust its
// copy.
func (h *Hub) checkPeers(version uint64) (behind, unaware bool, progress <-chan struct{}) {
	v, peers := h.options.Meta.View(), h.options.Peers
	var disconnected []mq.NodeID
	h.mu.Lock()
	for _, applied := range h.acknowledged {
		behind = behind || applied < version
	}
	for _, n := range v.Nodes() {
		if _, connected := h.acknowledged[n.ID]; !connected && n.ID != peers.Self() {
			disconnected = append(disconnected, n.ID)
		}
	}
	progress = h.progress
	h.mu.Unlock()
	for _, node := range disconnected {
		_, running := v.Incarnation(node)
		unaware = unaware || running && !peers.Dead(node) && peers.DisconnectedFor(node) == 0
	}
	return behind, unaware, progress
}
