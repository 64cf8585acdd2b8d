package broker

import (
	"context"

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
	case peer.FrameBatch, peer.FrameCredit, peer.FrameGrant, peer.FrameResponded, peer.FrameWait, peer.FramePlaces,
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
		s.Credit(p)
	case peer.FrameGrant:
		s.Grant(p)
	case peer.FrameResponded:
		s.Responded(p)
	case peer.FrameWait:
		s.Wait(from, p)
	case peer.FramePlaces:
		s.Places(p)
	case peer.FrameResume:
		s.Resume(from, p)
	case peer.FrameRelocated:
		s.ResumeQueue(from, p)
	default:
		s.Returned(kind, p)
	}
}

// serve dispatches a request from another node.
func (b *Broker) serve(from mq.NodeID, p *fields.Reader) {
	req := peer.Request{Lane: b.peers, From: from, ID: p.Uint()}
	kind, g := p.Byte(), mq.GroupID(p.Uint())
	if p.Err() != nil {
		b.slog.Warn("dropped a malformed inter-node request", "peer", from)
		return
	}
	switch {
	case kind == peer.CallDigests:
		b.checker.Serve(req, p)
	case kind == peer.CallChecked:
		b.Restart.Serve(req)
	case kind == peer.CallResigned:
		b.handleResigned(from, g, p)
	case kind == peer.CallFetch:
		b.peers.Lent.Serve(req, p)
	case kind == peer.CallWindow:
		b.peers.Flow.ServeWindow(req)
	case kind == peer.CallBackup:
		b.captures.Serve(req, g, p)
	case kind == peer.CallStandby:
		b.standbyCaptures.Serve(req, g, p)
	case kind == peer.CallStreamActive && g.Streams():
		b.activeConsumers.Serve(req, g, p)
	case kind == peer.CallStreamBackup:
		b.captures.ServeStreams(req, p)
	case kind == peer.CallRelocate:
		b.relocator.Serve(req, g, p)
	case kind == peer.CallMQTTClose:
		b.MQTTSessions.Serve(req, p)
	case b.Home.Serve(req, kind, p):
	case g == mq.MetadataGroup:
		b.meta.Serve(req, kind, p)
	default:
		if s := b.Shard(g); s != nil {
			s.Serve(req, kind, p)
		} else {
			req.NotLeader()
		}
	}
}

func (b *Broker) handleResigned(from mq.NodeID, g mq.GroupID, p *fields.Reader) {
	b.peers.HandleResigned(from, g)
	s := b.Shard(g)
	if s != nil {
		s.Resigned(p)
	}
}
