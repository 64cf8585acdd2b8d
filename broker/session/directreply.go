package session

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

// Direct replies (RabbitMQ, "Direct Reply-To"). A requester consumes
// replyQueue, which is no queue; its requests name it in their reply-to
// property, and what is published to that name goes from the publisher's node
// straight to the requester's. It passes no group and no log, is never stored,
// and is lost with either node, with the connection between them, and with the
// requester.
const (
	replyQueue  = "amq.rabbitmq.reply-to"
	replyPrefix = replyQueue + "."
)

// A requester's sink has as much as that of a consumer without ack: as much as link
// credit would be. More waits in the requester's line, so that a requester that reads loses
// nothing to a large reply or a burst. There is no queue to wait in beyond that: a reply is dropped
// if the lines of its node are full, or its requester has stopped reading.
const (
	repliesMax    = dispatch.LinkMessages
	replyBytesMax = dispatch.LinkBytes
	// replyLinesBytes bounds the lines of all requesters of a node. Each reply counts
	// replyOverhead more than its size.
	replyLinesBytes = 256 << 20
	replyOverhead   = 256
	// replyStall is how long a socket may take no reply while others wait in line.
	replyStall = 30 * time.Second

	replyKeyBytes  = 16
	replyNameBytes = 4 + 8 + replyKeyBytes
)

// replyAddress is what a reply-to name says, in base64. Who knows the name may
// reply; nobody can guess the key.
type replyAddress struct {
	node     uint32 // the requester's, by its number in the metadata
	consumer mq.ConsumerID
	key      [replyKeyBytes]byte
}

func (a *replyAddress) String() string {
	var b [replyNameBytes]byte
	binary.BigEndian.PutUint32(b[:], a.node)
	binary.BigEndian.PutUint64(b[4:], uint64(a.consumer))
	copy(b[12:], a.key[:])
	return replyPrefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// parseReplyAddress reads a name; false if it is none of ours.
func parseReplyAddress(name string) (a replyAddress, ok bool) {
	text, ok := strings.CutPrefix(name, replyPrefix)
	if !ok || len(text) != base64.RawURLEncoding.EncodedLen(replyNameBytes) {
		return a, false
	}
	var b [replyNameBytes]byte
	if n, err := base64.RawURLEncoding.Decode(b[:], []byte(text)); n != len(b) || err != nil {
		return a, false
	}
	a.node, a.consumer = binary.BigEndian.Uint32(b[:]), mq.ConsumerID(binary.BigEndian.Uint64(b[4:]))
	copy(a.key[:], b[12:])
	return a, true
}

// hasReplyKey reports whether a message is published to a reply-to name, with
// its own key or one that its sender added.
func hasReplyKey(c mq.Content, more [][]byte) bool {
	if len(c.Exchange()) > 0 {
		return false
	}
	return isReplyKey(c.RoutingKey()) || slices.ContainsFunc(more, isReplyKey)
}

func isReplyKey(key []byte) bool {
	return len(key) > len(replyPrefix) && string(key[:len(replyPrefix)]) == replyPrefix
}

// replyConsumer consumes direct replies for one channel.
type replyConsumer struct {
	at      replyAddress
	session *Session
	sink    mq.Sink

	// What has come and the client's socket has not taken.
	messages, bytes atomic.Int64

	mu       sync.Mutex         // held around Deliver: replies come from several nodes at once
	handed   unread             // what the sink has
	line     []*pendingDelivery // what it has no room for, or is not whole, and all behind that
	fetching bool               // the body of the first in line is being fetched
	stall    *time.Timer        // set while the line waits for the socket
	stalled  bool               // the socket has taken nothing for replyStall
	ended    bool
}

// deliver hands a reply on, behind those that wait.
func (r *replyConsumer) deliver(c mq.Content) { r.take(c, nil) }

// borrow is deliver for a reply whose body its publisher's node lends.
func (r *replyConsumer) borrow(body *peer.Body) { r.take(nil, body) }

func (r *replyConsumer) take(c mq.Content, body *peer.Body) {
	h, d, bytes := r.session.home, mq.Delivery{Consumer: r.at.consumer, Content: c}, len(c)
	if body != nil {
		bytes = body.Size()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	within := r.messages.Load() < repliesMax && r.bytes.Load() < replyBytesMax
	if r.ended || r.stalled || !within && h.replyConsumers.inLine.Load() >= replyLinesBytes {
		h.replyConsumers.dropped.Add(1)
		if body != nil {
			h.peers.Release(body)
		}
		return
	}
	r.messages.Add(1)
	r.bytes.Add(int64(bytes))
	if body == nil && len(r.line) == 0 && r.hasRoom() {
		r.hand(d)
		return
	}
	r.line = append(r.line, newPending(d, body))
	h.replyConsumers.inLine.Add(int64(bytes + replyOverhead))
	r.advance()
}

// hasRoom reports whether the sink may get another reply. It and the next four run with mu held.
func (r *replyConsumer) hasRoom() bool {
	return r.handed.messages < repliesMax && r.handed.bytes < replyBytesMax
}

func (r *replyConsumer) hand(d mq.Delivery) {
	r.handed.came(len(d.Content))
	r.sink.Deliver(d)
}

// advance hands on what the sink has room for, up to a reply that has to be fetched.
func (r *replyConsumer) advance() {
	for len(r.line) > 0 && !r.fetching {
		switch a := r.line[0]; {
		case !r.hasRoom():
			r.watch()
			return
		case a.body != nil:
			r.fetching = true
			go r.fetch(a) // ends with the consumer, or after PieceWait without progress
		default:
			r.hand(r.shift().d)
		}
	}
}

// shift takes the first reply out of the line.
func (r *replyConsumer) shift() *pendingDelivery {
	a := r.line[0]
	r.line[0] = nil
	if r.line = r.line[1:]; len(r.line) == 0 {
		r.line = nil
	}
	r.session.home.replyConsumers.inLine.Add(-int64(a.bytes() + replyOverhead))
	return a
}

// dropFirst drops the first reply in line.
func (r *replyConsumer) dropFirst() {
	h, a := r.session.home, r.shift()
	a.forget(h)
	r.messages.Add(-1)
	r.bytes.Add(-int64(a.bytes()))
	h.replyConsumers.dropped.Add(1)
}

// fetch makes the first reply whole. One whose body cannot be had is dropped: its publisher's
// node was lost.
func (r *replyConsumer) fetch(a *pendingDelivery) {
	err := a.fetch(r.session.home)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fetching = false
	switch {
	case r.ended:
	case err != nil:
		r.dropFirst()
		r.session.home.slog.Warn("large direct reply dropped", "peer", a.body.Lender, "bytes", a.bytes(), "err", err)
	default:
		r.hand(r.shift().d)
	}
	r.advance()
}

// watch drops the line unless the socket takes something within replyStall. Runs with mu held.
func (r *replyConsumer) watch() {
	if r.stall != nil {
		return
	}
	var stall *time.Timer
	stall = time.AfterFunc(replyStall, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.stall != stall {
			return
		}
		r.session.home.slog.Warn("requester does not read, dropping its direct replies", "vhost", r.session.vhost, "user", r.session.user, "replies", len(r.line))
		r.stalled = true
		r.dropLine()
	})
	r.stall = stall
}

// unwatch runs with mu held.
func (r *replyConsumer) unwatch() {
	if r.stall != nil {
		r.stall.Stop()
		r.stall = nil
	}
}

// dropLine runs with mu held.
func (r *replyConsumer) dropLine() {
	r.unwatch()
	for len(r.line) > 0 {
		r.dropFirst()
	}
}

// drained makes room again.
func (r *replyConsumer) drained(messages, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.messages.Add(-int64(messages))
	r.bytes.Add(-int64(bytes))
	r.handed.went(messages, bytes)
	r.stalled = false
	r.unwatch()
	r.advance()
}

func (r *replyConsumer) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.dropLine()
}

// replyConsumers are those of one node.
type replyConsumers struct {
	mu   sync.RWMutex
	byID map[mq.ConsumerID]*replyConsumer

	inLine  atomic.Int64  // bytes: see replyLinesBytes
	dropped atomic.Uint64 // replies
}

func newReplyConsumers() *replyConsumers {
	return &replyConsumers{byID: map[mq.ConsumerID]*replyConsumer{}}
}

func (rs *replyConsumers) add(r *replyConsumer) {
	rs.mu.Lock()
	rs.byID[r.at.consumer] = r
	rs.mu.Unlock()
}

// remove ends a requester; deliveries to it have ended when it returns.
func (rs *replyConsumers) remove(id mq.ConsumerID) {
	rs.mu.Lock()
	r := rs.byID[id]
	delete(rs.byID, id)
	rs.mu.Unlock()
	if r != nil {
		r.end()
	}
}

func (rs *replyConsumers) get(id mq.ConsumerID) *replyConsumer {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return rs.byID[id]
}

// find returns the requester of an address in a vhost, nil if it is gone.
func (rs *replyConsumers) find(vhost string, consumer mq.ConsumerID, key []byte) *replyConsumer {
	r := rs.get(consumer)
	if r == nil || r.session.vhost != vhost || subtle.ConstantTimeCompare(r.at.key[:], key) == 0 {
		return nil
	}
	return r
}

// Replies starts a consumer of direct replies and says under which name they
// reach it. Whoever hears the name may reply, from any node.
func (s *Session) Replies(to mq.Sink) (mq.ConsumerID, string, error) {
	h := s.home
	number, _ := h.peers.Run()
	r := &replyConsumer{at: replyAddress{node: number, consumer: h.consumers.number()}, session: s, sink: to}
	if _, err := rand.Read(r.at.key[:]); err != nil {
		panic(fmt.Sprintf("no randomness: %v", err)) // crypto/rand never fails since Go 1.24
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0, "", errSessionClosed
	}
	h.replyConsumers.add(r)
	if s.replyConsumers == nil {
		s.replyConsumers = map[mq.ConsumerID]struct{}{}
	}
	s.replyConsumers[r.at.consumer] = struct{}{}
	return r.at.consumer, r.at.String(), nil
}

// dropReplyConsumer ends a consumer of direct replies.
func (s *Session) dropReplyConsumer(id mq.ConsumerID) {
	s.mu.Lock()
	_, mine := s.replyConsumers[id]
	delete(s.replyConsumers, id)
	s.mu.Unlock()
	if mine {
		s.home.replyConsumers.remove(id)
	}
}

// sendReplies sends a message to the requesters' nodes that its keys name, and
// says whether there are any. As in RabbitMQ since 4.2 a reply counts as routed,
// and as confirmed, if there is such a node; whether the requester still waits
// is not asked.
func (s *Session) sendReplies(ctx context.Context, c mq.Content, more [][]byte) (sent bool, err error) {
	h := s.home
	v := h.meta.View()
	keys := append([][]byte{c.RoutingKey()}, more...)
	for i, key := range keys {
		a, node, ok := h.replyNode(v, string(key))
		if !ok || slices.ContainsFunc(keys[:i], func(k []byte) bool { return string(k) == string(key) }) {
			continue
		}
		sent = true
		if node != h.peers.Self() {
			if err := s.sendReply(ctx, v, node, &a, c); err != nil {
				return true, err
			}
		} else if r := h.replyConsumers.find(s.vhost, a.consumer, a.key[:]); r != nil {
			r.deliver(c)
		}
	}
	return sent, nil
}

// sendReply sends a reply to another node, or lends it the body of a large one.
func (s *Session) sendReply(ctx context.Context, v *meta.View, node mq.NodeID, a *replyAddress, c mq.Content) error {
	h := s.home
	if len(c) <= tuning.Lower(h.limits.LendAboveBytes, peer.LendAbove) || v.Level() < meta.LevelParts {
		f := appendReply(s.vhost, a, c)
		_, err := h.replyFlow.send(ctx, node, f, len(f))
		return err
	}
	head, bodyBytes := c.Head(), len(c.Body())
	body := peer.Body{Number: h.peers.Lent.Lend(node, c), Head: head, BodyBytes: bodyBytes}
	f := appendReplyConsumer([]byte{peer.FrameDirectLent}, s.vhost, a)
	f = body.Append(f)
	sent, err := h.replyFlow.send(ctx, node, f, len(f)+bodyBytes)
	if !sent {
		h.peers.Lent.Release(node, body.Number)
	}
	return err
}

// replyNode finds the node that a reply-to name leads to.
func (h *Home) replyNode(v *meta.View, name string) (a replyAddress, node mq.NodeID, ok bool) {
	if a, ok = parseReplyAddress(name); !ok {
		return a, "", false
	}
	for _, n := range v.Nodes() {
		if n.Number == a.node {
			return a, n.ID, true
		}
	}
	return a, "", false
}

func appendReplyConsumer(f []byte, vhost string, a *replyAddress) []byte {
	f = fields.AppendUint(fields.AppendString(f, vhost), uint64(a.consumer))
	return fields.AppendBytes(f, a.key[:])
}

func appendReply(vhost string, a *replyAddress, c mq.Content) []byte {
	f := append(make([]byte, 0, 48+len(vhost)+len(c)), peer.FrameDirect)
	return append(appendReplyConsumer(f, vhost, a), c...)
}

// parseReplyConsumer finds the requester that a peer means, nil if it is gone.
func (h *Home) parseReplyConsumer(p *fields.Reader) *replyConsumer {
	vhost, consumer, key := p.Text(), mq.ConsumerID(p.Uint()), p.Bytes()
	if p.Err() != nil {
		return nil
	}
	return h.replyConsumers.find(vhost, consumer, key)
}

// directReply takes a reply from its publisher's node.
func (h *Home) directReply(from mq.NodeID, frameBytes int, p *fields.Reader) {
	r := h.parseReplyConsumer(p)
	c, sound := mq.ParseContent(p.Rest())
	if p.Err() != nil || !sound {
		h.slog.Warn("malformed direct reply dropped", "peer", from)
		return
	}
	if r != nil {
		r.deliver(c)
	} else {
		h.replyConsumers.dropped.Add(1)
	}
	h.replyFlow.took(from, frameBytes)
}

// directLent takes a reply whose body its publisher's node lends.
func (h *Home) directLent(from mq.NodeID, frameBytes int, p *fields.Reader) {
	r := h.parseReplyConsumer(p)
	body := peer.ReadBody(from, p)
	if p.Err() != nil {
		h.slog.Warn("malformed direct reply dropped", "peer", from)
		return
	}
	if r != nil {
		r.borrow(body)
	} else {
		h.replyConsumers.dropped.Add(1)
		h.peers.Release(body)
	}
	h.replyFlow.took(from, frameBytes+body.BodyBytes)
}

// replyConsumerLives asks the node of a reply-to name whether somebody waits there.
// A node that does not answer has nobody.
func (s *Session) replyConsumerLives(ctx context.Context, name string) bool {
	h := s.home
	a, node, ok := h.replyNode(h.meta.View(), name)
	if !ok {
		return false
	}
	if node == h.peers.Self() {
		return h.replyConsumers.find(s.vhost, a.consumer, a.key[:]) != nil
	}
	ctx, cancel := context.WithTimeout(ctx, replyWait)
	defer cancel()
	r, err := h.peers.Ask(ctx, node, peer.CallRequester, appendReplyConsumer(nil, s.vhost, &a))
	return err == nil && len(r) == 1 && r[0] != 0
}

// changeReply carries out what is asked of replyQueue and of reply-to names as
// if they were queues; mine is false if op is about neither.
func (s *Session) changeReply(ctx context.Context, op mq.Op) (r mq.Reply, mine bool, err error) {
	switch op := op.(type) {
	case mq.QueueDeclare: // passive whatever it says: it tells whether the requester lives
		name := topology.Clean(op.Name)
		if !strings.HasPrefix(name, replyQueue) {
			return r, false, nil
		}
		if name != replyQueue && !s.replyConsumerLives(ctx, name) {
			return r, true, meta.NoQueue(s.vhost, name)
		}
		return mq.Reply{Queue: name, Consumers: 1}, true, nil
	case mq.QueueBind:
		return r, isReplyName(op.Queue), errBindReply
	case mq.QueueUnbind:
		return r, isReplyName(op.Queue), errBindReply
	case mq.QueuePurge:
		if !isReplyName(op.Name) {
			return r, false, nil
		}
		return mq.Reply{Queue: topology.Clean(op.Name)}, true, s.readableReply(ctx, topology.Clean(op.Name))
	}
	return r, false, nil
}

var errBindReply = mq.Errorf(mq.AccessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue")

func isReplyName(name string) bool { return strings.HasPrefix(topology.Clean(name), replyPrefix) }

// readableReply refuses a reply-to name that leads nowhere, or that the client
// may not read.
func (s *Session) readableReply(ctx context.Context, name string) error {
	c, err := s.home.meta.Current(ctx)
	if err != nil {
		return err
	}
	if err := s.topology.Access().Read(c, topology.QueueResource, name); err != nil {
		return err
	}
	if _, _, ok := s.home.replyNode(s.home.meta.View(), name); !ok {
		return meta.NoQueue(s.vhost, name)
	}
	return nil
}

// refuseReply refuses to take messages from a reply-to name: its requester has
// them sent, and nobody else. format says so with the name and the vhost.
func (s *Session) refuseReply(ctx context.Context, name string, code mq.Code, format string) error {
	if !isReplyName(name) {
		return nil
	}
	name = topology.Clean(name)
	if err := s.readableReply(ctx, name); err != nil {
		return err
	}
	return mq.Errorf(code, format, name, s.vhost)
}
