package shard

import (
	"math"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

const (
	// frameFlushBytes is the size at which a frame of deliveries is sent.
	frameFlushBytes = 16 << 10
	// deliveryHeadBytes is the largest overhead of a message in a frame.
	deliveryHeadBytes = 48
	// leaseRetryDelay is how long a leader without a lease waits before it retries a dispatch.
	leaseRetryDelay = 50 * time.Millisecond
)

// deliveries sends the messages of a queue to consumers and gets.
type deliveries struct {
	featureBase
	rankedArrivals []*leaderQueue // see noteRankedArrival
	outputs        map[mq.NodeID]*output
	frameBytes     int // the expected size of a frame
}

// output holds the deliveries that one dispatch has buffered for a node.
type output struct {
	*peer.Destination
	node     mq.NodeID
	frame    []byte // nil if no deliveries are buffered
	messages int
	stamp    uint32 // of the last delivery in frame
}

func (dv *deliveries) forgetNode(id mq.NodeID) { delete(dv.outputs, id) }

func (dv *deliveries) outputTo(node mq.NodeID) *output {
	out := dv.outputs[node]
	if out == nil {
		out = &output{Destination: dv.flow.To(node), node: node}
		dv.outputs[node] = out
	}
	return out
}

func (dv *deliveries) flushAll() {
	for _, out := range dv.outputs {
		dv.flush(out)
	}
}

func (dv *deliveries) flush(out *output) {
	bytes := len(out.frame)
	if bytes == 0 {
		return
	}
	dv.frameBytes = max(bytes, dv.frameBytes-dv.frameBytes/8)
	dv.lane.SendOwned(out.node, out.frame)
	out.Sent(out.messages, bytes)
	out.frame, out.messages, out.stamp = nil, 0, 0
}

// consumersGoFirst reports whether consumers are served before waiting gets. They normally are, so that a get
// does not take a message for which a consumer was waiting. Where both compete for tokens, for bodies from disk
// or for a node's window, that order would starve the gets.
func (dv *deliveries) consumersGoFirst(q *leaderQueue) bool {
	if q.bucket != nil {
		return q.bucket.getWasLast
	}
	return len(dv.l.requests.list(q.id, getRequest)) > 0 && !dv.bodies.Paged(uint64(q.id)) && !dv.flow.AnyClosed()
}

// deliverReady sends ready messages to consumers, as far as their credit, their nodes' windows and the
// queue's rate allow. It reports whether it has run out of messages or consumers, and does not merely wait.
func (dv *deliveries) deliverReady(q *leaderQueue, st *queue.Queue, now int64) (exhausted bool) {
	exhausted = dv.deliverPass(q, st, now)
	if q.dispatcher.HasProbation() {
		q.dispatcher.SetPass(dispatch.SkipOverdue)
		exhausted = exhausted && dv.deliverPass(q, st, now)
		q.dispatcher.SetPass(dispatch.Regular)
	}
	return exhausted
}

// deliverPass does the work of deliverReady for the dispatcher's current pass.
func (dv *deliveries) deliverPass(q *leaderQueue, st *queue.Queue, now int64) (exhausted bool) {
	paged := dv.bodies.Paged(uint64(q.id))
	limit := q.marks.limit(st).Highest()
	var out *output // of the previous delivery, which went to outIncarnation
	var outIncarnation mq.IncarnationID
	for q.allowance() > 0 && !dv.l.exits.pausesDeliveries(q) && (q.keys != nil || !q.awaitsReturn(st)) { // a returned message holds back only its key
		if dv.flow.AnyClosed() && dv.throttleNextConsumer(q, st) {
			continue
		}
		if paged && q.dispatcher.CanDeliver() && !dv.isHeadInMemory(q, st) {
			break // dispatched again when the message is loaded
		}
		seq, k, noAck, redelivered, ok := q.dispatcher.Next(st, limit)
		if !ok {
			return true
		}
		rec := mustExist(dv.bodies.Peek(uint64(q.id), uint64(seq))) // the body stays in memory until deliver has copied it
		if q.hasExpired(seq, rec.ExpiryMs, now, redelivered) {
			q.dispatcher.AddLinkCredit(k, 1, 0) // return the credit of the unsent message
			if !dv.l.expiries.expire(q, k, seq) {
				break
			}
			continue
		}
		q.takeToken(false)
		q.expiry.clock.countDelivery()
		if !redelivered {
			dv.recordWait(q, seq, now)
		}
		if out == nil || k.Incarnation != outIncarnation {
			out, outIncarnation = dv.outputTo(dv.l.homes.nodeOf[k.Incarnation]), k.Incarnation
		}
		dv.deliver(out, q, k, seq, redelivered, rec.Body)
		if noAck {
			q.stats.DeliverNoAck++
			q.remove(seq, mq.AutoAcked)
		} else {
			q.stats.Deliver++
		}
	}
	return false
}

// recordWait counts the time until a message's first delivery.
func (dv *deliveries) recordWait(q *leaderQueue, seq mq.Seq, nowMs int64) {
	enqueuedMs, _ := dv.enqueueTimes.At(q.id, seq)
	if enqueuedMs == 0 {
		return
	}

	q.waits.Observe(nowMs - enqueuedMs)
	dv.stats.Waits.Observe(nowMs - enqueuedMs)
}

// loadRecord returns the message at seq, which must be in memory.
func (c *core) loadRecord(q *leaderQueue, seq mq.Seq) segment.Record {
	return mustExist(c.bodies.Get(uint64(q.id), uint64(seq)))
}

// mustExist returns the record of a live message. It panics if there is none, because the replica is then
// corrupt.
func mustExist(rec segment.Record, ok bool) segment.Record {
	if !ok {
		panic("live message without a body")
	}
	return rec
}

// deliver sends one message to its consumer's node. It keeps no reference to c.
func (dv *deliveries) deliver(out *output, q *leaderQueue, k dispatch.Key, seq mq.Seq, redelivered bool, c mq.Content) {
	var bytes int
	if dv.sendsByReference(c) {
		bytes = dv.sendBodyRef(out, q, k, seq, redelivered, dv.loadRecord(q, seq).Body)
	} else {
		bytes = dv.appendDelivery(out, q, k, seq, redelivered, dv.prepareContent(q, k, seq, redelivered, c))
	}
	q.dispatcher.Sent(k, bytes, out.LinkBytes())
	dv.stats.Delivered++
	if redelivered {
		dv.stats.Redelivered++
		q.stats.Redeliver++
	}
}

// sendBodyRef sends a reference to a large message's body, after the deliveries buffered for that node.
func (dv *deliveries) sendBodyRef(out *output, q *leaderQueue, k dispatch.Key, seq mq.Seq, redelivered bool, c mq.Content) (bytes int) {
	dv.flush(out)
	head, bodyBytes := dv.prepareContent(q, k, seq, redelivered, c.Head()), len(c.Body())
	f := fields.AppendUint(append(make([]byte, 0, 64+len(head)), peer.FrameBodyRef), uint64(dv.group))
	f = fields.AppendUint(f, dv.l.term)
	f = peer.AppendStampedQueue(f, q.id, dv.stampOf(q, seq), 0)
	f = fields.AppendUint(f, uint64(k.Consumer))
	f = fields.AppendUint(f, uint64(seq))
	f = append(f, dv.deliveryMarks(q, seq, redelivered))
	bodyRef := peer.Body{Number: dv.lentBodies.LendWithin(&out.Loans, out.node, c), Head: head, BodyBytes: bodyBytes}
	if !dv.lane.Send(out.node, bodyRef.Append(f)) {
		dv.lentBodies.Release(out.node, bodyRef.Number)
	}
	return len(head) + bodyBytes
}

func (dv *deliveries) appendDelivery(out *output, q *leaderQueue, k dispatch.Key, seq mq.Seq, redelivered bool, content []byte) (bytes int) {
	f := out.frame
	if f == nil {
		f = dv.buffers.Get(max(min(dv.frameBytes, 3*frameFlushBytes/2), 2*deliveryHeadBytes+len(content)))
		f = fields.AppendUint(append(f, peer.FrameDeliver), uint64(dv.group))
		f = fields.AppendUint(f, dv.l.term)
	}
	f = dv.buffers.Grow(f, deliveryHeadBytes+len(content))
	stamp := dv.stampOf(q, seq)
	f = peer.AppendStampedQueue(f, q.id, stamp, out.stamp)
	out.stamp = stamp
	f = fields.AppendUint(f, uint64(k.Consumer))
	f = fields.AppendUint(f, uint64(seq))
	f = append(f, dv.deliveryMarks(q, seq, redelivered))
	out.frame = fields.AppendBytes(f, content)
	out.messages++
	if len(out.frame) >= frameFlushBytes {
		dv.flush(out)
	}
	return len(content)
}

// respondToGets serves basic.get in the order of arrival. A paused queue appears empty.
func (dv *deliveries) respondToGets(q *leaderQueue, st *queue.Queue) {
	for gets := dv.l.requests.list(q.id, getRequest); len(gets) > 0; gets = dv.l.requests.list(q.id, getRequest) {
		g := gets[0]
		var seq mq.Seq
		var redelivered, ok bool
		if st != nil && !q.isPaused() {
			if dv.flow.AnyClosed() && !dv.admitHead(q, st, g.From) {
				break // dispatched again when the window admits the queue
			}
			if q.awaitsReturn(st) || dv.bodies.Paged(uint64(q.id)) && !dv.isHeadInMemory(q, st) {
				break // dispatched again when the return is committed or the message is loaded
			}
			if q.allowance() > 0 {
				seq, redelivered, ok = q.dispatcher.Take(st, q.marks.limit(st).Highest(), g.consumer, g.noAck)
			}
		}
		if !ok && !q.isPaused() && dv.l.queueCounts(q.id).Ready > uint64(q.dispatcher.Expired()) && (q.dispatcher.WithholdsInherited() || !dv.getFindsNothing(q, st)) {
			return // waits for a token, for a key, or for the high-water mark to be committed
		}
		dv.l.requests.set(q.id, getRequest, gets[1:])
		if !ok {
			q.stats.GetEmpty++
			g.OKJoined([]byte{peer.GotNothing}, nil)
			continue
		}
		rec := dv.loadRecord(q, seq)
		if q.hasExpired(seq, rec.ExpiryMs, dv.nowMs(), redelivered) {
			dv.l.requests.set(q.id, getRequest, gets)
			if !dv.l.expiries.expire(q, g.consumer, seq) {
				break
			}
			continue
		}
		if g.noAck {
			q.stats.GetNoAck++
			q.remove(seq, mq.AutoAcked)
		} else {
			q.stats.Get++
		}
		if redelivered {
			q.stats.Redeliver++
		} else {
			dv.recordWait(q, seq, dv.nowMs())
		}
		dv.stats.Delivered++
		q.takeToken(true)
		q.expiry.clock.countDelivery()
		dv.l.expiries.expireAfterGet(q, st)
		dv.respondToGet(q, g.Request, g.consumer, seq, redelivered, rec.Body)
	}
	dv.l.policies.commitExits(q)
}

func (dv *deliveries) respondToGet(q *leaderQueue, a peer.Request, k dispatch.Key, seq mq.Seq, redelivered bool, c mq.Content) {
	kind, content := byte(peer.GotWhole), mq.Content(nil)
	if dv.sendsByReference(c) {
		kind, content = peer.GotLent, dv.prepareContent(q, k, seq, redelivered, c.Head())
	} else {
		content = dv.prepareContent(q, k, seq, redelivered, c)
	}
	b := append(make([]byte, 0, 32), kind)
	b = fields.AppendUint(b, uint64(seq))
	b = fields.AppendBool(b, redelivered)
	ready := min(dv.l.queueCounts(q.id).Ready, math.MaxUint32)
	b = fields.AppendUint(b, ready|uint64(dv.stampOf(q, seq))<<peer.StampShift)
	to := dv.flow.To(a.From)
	if kind == peer.GotWhole {
		a.OKJoined(b, content)
		to.Sent(1, len(content))
		return
	}
	bodyRef := peer.Body{Number: dv.lentBodies.LendWithin(&to.Loans, a.From, c), Head: content, BodyBytes: len(c.Body())}
	if !a.OKJoined(bodyRef.Append(b), nil) {
		dv.lentBodies.Release(a.From, bodyRef.Number)
	}
}

// maxInlineBytes returns the size of the largest message that is sent in one frame. The body of a larger
// message is lent: the receiving node gets a reference and fetches the body.
func (c *core) maxInlineBytes() int { return tuning.Lower(c.limits.LendAboveBytes, peer.LendAbove) }

// sendsByReference reports whether a node gets a reference to a message's body instead of the body.
func (c *core) sendsByReference(m mq.Content) bool { return len(m) > c.maxInlineBytes() }

// prepareContent returns a message as it is delivered: with the annotations and counts of its returns, and
// without BCC keys.
func (dv *deliveries) prepareContent(q *leaderQueue, k dispatch.Key, seq mq.Seq, redelivered bool, c mq.Content) mq.Content {
	n := dv.visibleCounts(q, k, seq, redelivered)
	switch {
	case !format.MayHaveBlindKeys(c):
	case format.HasFederationPurpose(q.rec.Args):
		c = dv.host.ForDownstream(dv.host.View(), q.rec, c)
	default:
		c = format.HideBlindKeys(c)
	}
	if n.Acquired > 0 {
		n.Failed += route.EarlierFailures(mustExist(dv.bodies.Peek(uint64(q.id), uint64(seq))).Flags, c)
	}
	if redelivered {
		if st := dv.state.Queue(q.id); st != nil {
			c = format.WithAnnotations(c, st.Annotations(seq))
		}
	}
	return format.WithCounts(c, n.Failed, n.Acquired)
}

// visibleCounts returns the counts that a delivery to k shows. It is called once for each delivery. A return with
// annotations is counted in every queue.
func (dv *deliveries) visibleCounts(q *leaderQueue, k dispatch.Key, seq mq.Seq, redelivered bool) queue.Note {
	if !redelivered {
		q.deliveryCounts.Delete(seq) // it may have been returned unsent
		return queue.Note{}
	}
	st := dv.state.Queue(q.id)
	if st == nil {
		return queue.Note{}
	}
	n := st.Note(seq)
	count := q.recordRedelivery(k, seq, n.Failed)
	switch {
	case q.dispatcher.HasGrant(k):
		n.Failed, n.Acquired = count, max(n.Acquired, count)
	case !q.rules.CountsAttempts() && st.Annotations(seq) == "":
		return queue.Note{}
	}
	return n
}

func (dv *deliveries) serveGet(a peer.Request, rec *meta.Queue, get peer.Get) {
	g := request{Request: a, consumer: get.Key, noAck: get.NoAck}
	if dv.l.homes.resumedNodes[a.From] != g.consumer.Incarnation {
		a.TryAgain()
		return
	}
	q := dv.l.ensureQueue(rec)
	if q.deleting {
		a.TryAgain() // it is being deleted
		return
	}
	dv.l.queueTTL.restart(q)
	dv.l.requests.add(q.id, getRequest, g)
	dv.l.markDirty(q)
}

// getFindsNothing reports whether a basic.get that found no message is answered now, although the queue has
// ready messages. It waits for the settlements and exits in progress, because its client may have caused them.
func (dv *deliveries) getFindsNothing(q *leaderQueue, st *queue.Queue) bool {
	return dv.l.keyOrders.isBlocked(q, st) && q.dispatcher.SettlingCount() == 0 && !dv.l.sender.HasUncommittedBegin(q.id) &&
		(q.dispatcher.Withdrawn() <= dv.l.exits.countHandedOver(q) || dv.l.policies.timedOut)
}
