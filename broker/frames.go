package broker

import (
	"context"
	"fmt"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// PeerUp is called when a connection to a node is established or re-established.
func (b *Broker) PeerUp(id mq.NodeID) {
	b.meta.PeerUp(id)
	if id != b.peers.Self() {
		b.SendAlarm(id)
		b.Blocked.PeerUp(id)
		b.Fanout.PeerUp(id)
	}
	for _, s := range b.allShards() {
		s.PeerUp(id)
	}
}

// PeerDown is called when the connection to a node is lost. All frames in transit are lost with it.
func (b *Broker) PeerDown(id mq.NodeID) {
	b.meta.PeerDown(id)
	for _, s := range b.allShards() {
		s.PeerDown(id)
	}
	b.Home.PeerDown(id)
	b.peers.Lent.ReleaseAll(id) // last, so that no local shard can lend that node another body
}

// AwaitLoans waits until ctx ends or other nodes have fetched all large bodies for which this node sent only
// a reference ("lent" bodies). If such a message went to a no-ack consumer, this node has its only copy.
func (b *Broker) AwaitLoans(ctx context.Context) { b.peers.Lent.Await(ctx) }

// Frame handles one frame from a node. Calls for one node are serialized.
func (b *Broker) Frame(from mq.NodeID, frame []byte) {
	p := new(fields.Read(frame))
	kind := p.Byte()
	if isForShard(kind) {
		b.passToShard(from, kind, frame, p)
		return
	}
	switch kind {
	case peer.FrameBodyRelease:
		b.peers.HandleRelease(from, p)
	case peer.FrameApplied:
		b.meta.HandleApplied(from, p)
	case peer.FrameUnlogged:
		b.meta.Unlogged.HandleChange(from, p)
	case peer.FrameUnloggedAck:
		b.meta.Unlogged.HandleAck(from, p)
	case peer.FrameCall:
		b.serve(from, p)
	case peer.FrameReply:
		b.peers.HandleReply(p)
	default:
		if !b.Home.Frame(from, kind, frame, p) {
			b.slog.Warn("dropped an inter-node frame of unknown type", "peer", from, "kind", kind)
		}
	}
}

func isForShard(kind byte) bool {
	switch kind {
	case peer.FrameBatch, peer.FrameCredit, peer.FrameGrant, peer.FrameResponded, peer.FrameProgress, peer.FrameWait, peer.FramePlaces,
		peer.FrameReturn, peer.FrameFail, peer.FrameUnsent, peer.FrameDetached, peer.FrameInterrupted,
		peer.FrameResume, peer.FrameRelocated:
		return true
	}
	return false
}

// IsContended reports whether a frame is for a shard that another goroutine is working on.
func (b *Broker) IsContended(frame []byte) bool {
	p := fields.Read(frame)
	switch kind := p.Byte(); {
	case kind == peer.FrameCall:
		p.Uint() // its ID
		p.Byte() // its kind
	case !isForShard(kind):
		return false
	}
	s := b.Shard(mq.GroupID(p.Uint()))
	return s != nil && s.IsBusy()
}

// passToShard handles a frame that begins with a group. It ignores a group of which this node has no replica.
func (b *Broker) passToShard(from mq.NodeID, kind byte, frame []byte, p *fields.Reader) {
	s := b.Shard(mq.GroupID(p.Uint()))
	if s == nil {
		return
	}
	switch kind {
	case peer.FrameBatch:
		s.Batch(from, frame, p)
	case peer.FrameCredit:
		b.decodeFrame(from, p, (*peer.Credit).Layout, s.Credit)
	case peer.FrameGrant:
		b.decodeFrame(from, p, (*peer.Granted).Layout, s.Grant)
	case peer.FrameResponded:
		b.decodeFrame(from, p, (*peer.Responded).Layout, s.Responded)
	case peer.FrameProgress:
		b.decodeFrame(from, p, (*peer.Progress).Layout, s.Progressed)
	case peer.FrameWait:
		b.decodeFrame(from, p, (*peer.Wait).Layout, func(w peer.Wait) { s.Wait(from, w) })
	case peer.FramePlaces:
		b.decodeFrame(from, p, (*peer.Places).Layout, s.Places)
	case peer.FrameResume:
		b.decodeFrame(from, p, (*peer.Resume).Layout, func(r peer.Resume) { s.Resume(from, r) })
	case peer.FrameRelocated:
		b.decodeFrame(from, p, (*peer.Relocated).Layout, func(r peer.Relocated) { s.ResumeQueue(from, r) })
	default:
		s.Returned(kind, p)
	}
}

// decodeFrame passes the rest of a frame to its handler, unless it is malformed.
func (b *Broker) decodeFrame[T any](from mq.NodeID, p *fields.Reader, layout fields.Layout[T], handle func(T)) {
	var content T
	if err := fields.Decode(p.Rest(), func(c *fields.Codec) { layout(&content, c) }); err != nil {
		b.slog.Warn("dropped a malformed inter-node frame", "peer", from, "type", fmt.Sprintf("%T", content))
		return
	}
	handle(content)
}

// addHandlers lists the components that serve requests. Those that none of them knows are for a shard.
func (b *Broker) addHandlers() {
	t := &b.handlers
	t.Add(peer.CallResigned, b.handleResigned)
	b.peers.Register(t)
	b.meta.Register(t)
	b.Home.Register(t)
	b.MQTTSessions.Register(t)
	b.Restart.Register(t)
	b.checker.Register(t)
	b.captures.Register(t)
	b.standbyCaptures.Register(t)
	b.relocator.Register(t)
	b.activeConsumers.Register(t)
}

// serve handles a peer.FrameCall.
func (b *Broker) serve(from mq.NodeID, p *fields.Reader) {
	id, number, g := p.Uint(), p.Byte(), mq.GroupID(p.Uint())
	if p.Err() != nil {
		b.slog.Warn("dropped a malformed inter-node request", "peer", from)
		return
	}

	req := peer.Request{Lane: b.peers, From: from, ID: id, Group: g}
	if b.handlers.Serve(req, number, p.Rest()) {
		return
	}

	req.Queue = mq.QueueID(p.Uint())
	switch s := b.Shard(g); {
	case p.Err() != nil:
		req.Fail(peer.ErrFrame)
	case s == nil:
		req.NotLeader()
	default:
		s.Serve(req, number, p.Rest())
	}
}

func (b *Broker) handleResigned(req peer.Request, r peer.Resignation) {
	b.peers.HandleResigned(req.From, req.Group)
	if s := b.Shard(req.Group); s != nil {
		s.Resigned(r)
	}
}
