// Package directreply implements RabbitMQ's "Direct Reply-To". A requester consumes Queue and gets a reply-to
// name. A message published to that name goes from the publisher's node straight to the requester's. It is
// never stored, and is lost with either node, their connection, or the requester.
//
// The package does not check permissions, and uses no group or log.
package directreply

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/internal/tuning"
	"warren/mq"
)

// Hub holds a node's requesters, and exchanges replies with other nodes.
type Hub struct {
	peers     *peer.Peers
	view      func() *meta.View
	slog      *slog.Logger
	lendAbove int
	*flow

	backlogBytes   atomic.Int64 // the sum of backlog.chargedBytes
	droppedReplies atomic.Uint64

	mu   sync.RWMutex
	byID map[mq.ConsumerID]*requester
}

// New returns a Hub without requesters.
func New(peers *peer.Peers, view func() *meta.View, log *slog.Logger, l tuning.Limits) *Hub {
	return &Hub{
		peers: peers, view: view, slog: log, lendAbove: tuning.Lower(l.LendAboveBytes, peer.LendAbove),
		flow: newFlow(peers, peers.Flow.WhenSpace), byID: map[mq.ConsumerID]*requester{},
	}
}

// Add starts a requester and returns its reply-to name.
func (h *Hub) Add(id mq.ConsumerID, vhost, user string, sink mq.Sink) string {
	number, _ := h.peers.Incarnation()
	r := &requester{hub: h, addr: address{node: number, consumer: id}, vhost: vhost, user: user, sink: sink}
	r.backlog = backlog{account: h.peers.Flow.Account, totalCharged: &h.backlogBytes}
	_, _ = rand.Read(r.addr.key[:]) // crypto/rand never fails
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byID[id] = r
	return r.addr.String()
}

// Remove ends a requester. No delivery to it follows.
func (h *Hub) Remove(id mq.ConsumerID) {
	h.mu.Lock()
	r := h.byID[id]
	delete(h.byID, id)
	h.mu.Unlock()
	if r != nil {
		r.end()
	}
}

func (h *Hub) get(id mq.ConsumerID) *requester {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.byID[id]
}

// findRequester returns the requester of an address in a vhost, or nil.
func (h *Hub) findRequester(vhost string, id mq.ConsumerID, key []byte) *requester {
	r := h.get(id)
	if r == nil || r.vhost != vhost || subtle.ConstantTimeCompare(r.addr.key[:], key) == 0 {
		return nil
	}
	return r
}

// Drained returns credit for replies that were written to a requester's socket.
func (h *Hub) Drained(id mq.ConsumerID, messages, bytes int) {
	if r := h.get(id); r != nil {
		r.markWritten(messages, bytes)
	}
}

// resolveName returns the address in a reply-to name, and its node. The node is "" if the name is invalid or
// refers to no cluster member.
func (h *Hub) resolveName(name string) (address, mq.NodeID) {
	a, ok := parseAddress(name)
	if !ok {
		return a, ""
	}
	for _, n := range h.view().Nodes() {
		if n.Number == a.node {
			return a, n.ID
		}
	}
	return a, ""
}

// Routable reports whether a reply-to name belongs to a member of the cluster.
func (h *Hub) Routable(name string) bool {
	_, node := h.resolveName(name)
	return node != ""
}

// Exists asks the node of a reply-to name whether it has the requester. It returns false on a timeout.
func (h *Hub) Exists(ctx context.Context, vhost, name string) bool {
	a, node := h.resolveName(name)
	switch node {
	case "":
		return false
	case h.peers.Self():
		return h.findRequester(vhost, a.consumer, a.key[:]) != nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	exists, _ := existsCall.Send(ctx, h.peers.ToNode(node), a.append(nil, vhost))
	return exists
}

// existsCall asks whether a node has the requester of an address, which is encoded as in a reply.
var existsCall = remote.New(peer.KindRequester, fields.Raw, fields.Bool)

// Register adds the handler of Exists.
func (h *Hub) Register(t *peer.Handlers) {
	t.Add(existsCall, func(req peer.Request, address []byte) {
		req.OK(existsCall, h.readRequester(new(fields.Read(address))) != nil)
	})
}

// Send sends a message to the requesters named by its routing key and by extraKeys. As in RabbitMQ since 4.2,
// a reply counts as routed and confirmed if the requester's node exists, even if the requester does not.
func (h *Hub) Send(ctx context.Context, vhost string, c mq.Content, extraKeys [][]byte) (routed bool, err error) {
	keys := append([][]byte{c.RoutingKey()}, extraKeys...)
	for i, key := range keys {
		a, node := h.resolveName(string(key))
		if node == "" || slices.ContainsFunc(keys[:i], func(k []byte) bool { return string(k) == string(key) }) {
			continue
		}
		routed = true
		if node != h.peers.Self() {
			if err := h.sendTo(ctx, node, vhost, &a, c); err != nil {
				return true, err
			}
		} else if r := h.findRequester(vhost, a.consumer, a.key[:]); r != nil {
			if err := h.peers.Flow.Account.WithSpace(ctx, int64(len(c)), func() { r.deliver(c, nil) }); err != nil {
				return true, err
			}
		}
	}
	return routed, nil
}

// sendTo sends a reply to another node, or a reference to the body of a large one.
func (h *Hub) sendTo(ctx context.Context, node mq.NodeID, vhost string, a *address, c mq.Content) error {
	if len(c) <= h.lendAbove {
		f := append(make([]byte, 0, 48+len(vhost)+len(c)), peer.FrameDirect)
		f = append(a.append(f, vhost), c...)
		_, err := h.flow.send(ctx, node, f, len(f))
		return err
	}
	body := peer.Body{Number: h.peers.Lent.Lend(node, c), Head: c.Head(), BodyBytes: len(c.Body())}
	f := body.Append(a.append([]byte{peer.FrameDirectBodyRef}, vhost))
	sent, err := h.flow.send(ctx, node, f, len(f)+body.BodyBytes)
	if !sent {
		h.peers.Lent.Release(node, body.Number)
	}
	return err
}

// readRequester reads an address from a peer, and returns its requester or nil.
func (h *Hub) readRequester(p *fields.Reader) *requester {
	vhost, id, key := p.Text(), mq.ConsumerID(p.Uint()), p.Bytes()
	if p.Err() != nil {
		return nil
	}
	return h.findRequester(vhost, id, key)
}

// Frame handles a peer.FrameDirect, FrameDirectBodyRef or FrameDirectTaken of the given size.
func (h *Hub) Frame(from mq.NodeID, kind byte, bytes int, p *fields.Reader) {
	if kind == peer.FrameDirectTaken {
		h.flow.readReport(from, p)
		return
	}
	var c mq.Content
	var body *peer.Body
	r, valid := h.readRequester(p), true
	if kind == peer.FrameDirect {
		c, valid = mq.ParseContent(p.Rest())
	} else if body = peer.ReadBody(from, p); p.Err() == nil {
		bytes += body.BodyBytes
	}
	if p.Err() != nil || !valid {
		h.slog.Warn("dropped a malformed direct reply", "peer", from)
		return
	}
	if r != nil {
		r.deliver(c, body)
	} else {
		h.dropReply(body)
	}
	h.flow.countReceived(from, bytes)
}

// dropReply counts a dropped reply and releases its body, which may be nil.
func (h *Hub) dropReply(body *peer.Body) {
	h.droppedReplies.Add(1)
	if body != nil {
		h.peers.Release(body)
	}
}

// Stats holds a Hub's statistics.
type Stats struct {
	Requesters          uint64
	Replies, ReplyBytes uint64 // not yet written to requesters' sockets
	RepliesDropped      uint64
}

// Stats returns the totals over all requesters.
func (h *Hub) Stats() Stats {
	h.mu.RLock()
	defer h.mu.RUnlock()
	stats := Stats{Requesters: uint64(len(h.byID)), RepliesDropped: h.droppedReplies.Load() + h.flow.droppedReplies.Load()}
	for _, r := range h.byID {
		stats.Replies += uint64(max(0, r.unreadMessages.Load()))
		stats.ReplyBytes += uint64(max(0, r.unreadBytes.Load()))
	}
	return stats
}
