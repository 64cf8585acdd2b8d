package model

import (
	"slices"
	"strings"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// A short disk or a vhost's quota blocks queues. To the other checks, a possible block is only a delay: it excuses no
// loss, duplicate or change of order. The checks here tell who must not wait, and who must.

const (
	// BlockLag is how long a healthy cluster may take to begin or end a block.
	BlockLag = 2500 * time.Millisecond
	// promptTime is how long a client may wait for a queue that is not blocked.
	promptTime = time.Second

	// overheadMax bounds the bytes that a message takes besides its body, and deathBytesMax those of each x-death entry.
	overheadMax, deathBytesMax = 256, 512
	// passableBytes is how much a client can publish to a blocked queue before its acknowledgements wait too.
	passableBytes = 32 << 10
)

// quota is a value of max-bytes.
type quota struct {
	bytes             int
	possible, certain span // when the nodes may and must enforce it
}

// findQuotas returns the quotas of a history. A restore may bring back any earlier one with the backup's definitions.
func findQuotas(h *history.History, fs *faultSpans) (quotas []quota) {
	for _, set := range h.Requests {
		if set.MaxBytes == 0 || set.Outcome == history.Refused {
			continue
		}
		quotas = append(quotas, quotaSetBy(set, set.MaxBytes, h, fs))

		for _, r := range h.Requests {
			if r.Op == ops.Restore && r.To > set.From {
				restored := quotaSetBy(r, set.MaxBytes, h, fs)
				restored.certain.To = -never
				quotas = append(quotas, restored)
			}
		}
	}
	return quotas
}

// quotaSetBy returns the quota of a request. Each change of a vhost's limits replaces them all.
func quotaSetBy(set *history.Request, bytes int, h *history.History, fs *faultSpans) quota {
	setBy := fs.effectSpan(set.Span, set.Outcome).To
	q := quota{bytes: bytes, possible: since(set.From), certain: since(set.To + BlockLag)}
	if set.Outcome != history.Done || fs.precedesDataLoss(set.From) {
		q.certain.To = -never
	}

	for _, r := range h.Requests {
		replaces := r.Op == ops.SetVHostLimits || r.Op == ops.ClearVHostLimits || r.Op == ops.DeleteVHost
		mayReplace := replaces && r.Outcome != history.Refused || r.Op == ops.Restore
		if !mayReplace || r == set {
			continue
		}

		if fs.effectSpan(r.Span, r.Outcome).To >= set.From {
			q.certain.To = min(q.certain.To, r.From)
		}
		if replaces && r.Outcome == history.Done && r.From > setBy && !fs.mayBeRolledBack(r.To) {
			q.possible.To = min(q.possible.To, fs.deadline(r.To)+BlockLag)
		}
	}
	return q
}

// addBlocks adds the spans in which any queue may be blocked to the delays.
func (fs *faultSpans) addBlocks(h *history.History) {
	fs.quotas = findQuotas(h, fs)
	for _, q := range fs.quotas {
		fs.blocks = append(fs.blocks, q.possible)
	}
	for _, s := range h.Shortages {
		fs.blocks = append(fs.blocks, span{From: s.From, To: s.To + BlockLag})
	}

	fs.delaysWithoutBlocks = fs.delays
	fs.delays = slices.Concat(fs.delays, fs.blocks)
}

func (fs *faultSpans) mayBlock(s span) bool { return slices.ContainsFunc(fs.blocks, s.Overlaps) }

// onlyBlocksDelay reports whether nothing but a block can delay a request during a span.
func (fs *faultSpans) onlyBlocksDelay(s span) bool {
	return !slices.ContainsFunc(fs.delaysWithoutBlocks, s.Overlaps)
}

func (m *model) checkBlocks() {
	if len(m.faults.blocks) == 0 || m.lacksStays() {
		return
	}
	for _, x := range m.Messages {
		if !x.Channel.Transactional && m.faults.mayBlock(x.Span) {
			m.checkNotNacked(x)
			m.checkWaitsOnlyIfBlocked(x)
			m.checkQuotaHolds(x)
		}
	}
	for _, b := range m.Blocks {
		m.checkBlockNotice(b)
		m.checkAcknowledgementsPass(b)
	}
}

// checkNotNacked checks that a publish is not refused in place of waiting.
func (m *model) checkNotNacked(x *history.Message) {
	mayBeRefused := m.anyQueueRejectsPublishes() || m.hasDeletionDuring(x.Span) || x.DedupKey != ""
	if isNacked(x) && !x.Channel.STOMP && !mayBeRefused && m.faults.onlyBlocksDelay(x.Span) {
		m.addViolation(Progress, "message %d was refused at %v, although no queue was full", x.ID, x.To)
	}
}

// checkWaitsOnlyIfBlocked checks that a publish is confirmed promptly once none of its queues can be blocked. It may wait
// behind the earlier publishes of its connection.
func (m *model) checkWaitsOnlyIfBlocked(x *history.Message) {
	if x.Outcome != history.Done || m.readsLate(x.Channel.Connection) {
		return
	}
	from := x.From
	for _, earlier := range m.Messages[:x.ID] {
		if earlier.Channel.Connection == x.Channel.Connection {
			from = max(from, earlier.To)
		}
	}

	// A returned message has no stay, but may have waited for a queue until that was deleted.
	c := contentOf(x)
	targets := m.route(x.Exchange, c.keys(), c, x.Span, nil).possible

	for ; from+promptTime < x.To; from += promptTime / 2 {
		observed := span{From: from - BlockLag, To: from + promptTime}
		mayBeBlocked := func(t target) bool { return m.mayBeBlocked(t.name, observed) }
		if m.faults.onlyBlocksDelay(observed) && !slices.ContainsFunc(targets, mayBeBlocked) {
			m.addViolation(Progress, "message %d waited from %v to %v, although none of its queues could be blocked", x.ID, from, x.To)
			return
		}
	}
}

// readsLate reports whether a connection's client ever stops reading.
func (m *model) readsLate(c *history.Connection) bool {
	return slices.ContainsFunc(m.Requests, func(r *history.Request) bool { return r.Op == ops.StopReading && r.Channel.Connection == c })
}

// mayBeBlocked reports whether the contents of a queue or its vhost during a span permit a block.
func (m *model) mayBeBlocked(queue string, during span) bool {
	own := m.bytesAtMost(queue, during)
	for _, s := range m.Shortages {
		// A short node holds over 10 times its headroom. The scripts have at most 20 queues, so the largest has four times
		// this. It is also the least that the others may gain together, before the node blocks one for its growth.
		if s.Overlaps(during) && own > s.Headroom/8 {
			return true
		}
	}

	total, withConsumers := 0, 0
	for name := range m.staysByQueue {
		bytes := m.bytesAtMost(name, during)
		total += bytes
		if len(m.consumers[name]) > 0 {
			withConsumers += bytes
		}
	}
	return slices.ContainsFunc(m.faults.quotas, func(q quota) bool {
		keepsUp := own < q.bytes/50 && m.hasConsumerThroughout(queue, during)
		goesOn := keepsUp && withConsumers < q.bytes/4
		return q.possible.Overlaps(during) && total >= q.bytes && !goesOn
	})
}

func (m *model) hasConsumerThroughout(queue string, during span) bool {
	return slices.ContainsFunc(m.consumers[queue], func(c *history.Consumer) bool {
		return m.certainSubscriptionSpan(c).Intersect(during) == during
	})
}

// bytesAtMost bounds the bytes in a queue or a delayed exchange during a span without faults.
func (m *model) bytesAtMost(name string, during span) (bytes int) {
	holdsDeadLetters := m.mayHaveSetting(name, allTime(), hasArgument("x-dead-letter-exchange"))
	for _, s := range m.staysByQueue[name] {
		stillWaits := m.isConfirmed(s) && s.arrival.To > during.To+promptTime && m.faults.onlyBlocksDelay(span{From: s.arrival.From, To: during.To + promptTime})
		hasLeft := !holdsDeadLetters && m.leavesBy(s) < during.From
		if s.arrival.From <= during.To && !stillWaits && !hasLeft {
			bytes += s.message.Bytes + overheadMax + deathBytesMax*len(s.content.deaths)
		}
	}
	return bytes
}

// leavesBy is like stay.latestExit, but knows that no block delays a purge, or the acknowledgement of a client that
// awaits no confirm.
func (m *model) leavesBy(s *stay) timestamp {
	deliveries := m.deliveries[s.location]
	if !m.hasSingleCopy(s.location) {
		return s.latestExit
	}

	for _, d := range deliveries {
		settling := span{From: d.SettledAt, To: d.SettledAt + promptTime}
		isCertain := d.removesMessage() && m.faults.onlyBlocksDelay(settling)
		if isCertain && m.unconfirmedBytes(d.channel.Connection, settling) == 0 {
			return min(s.latestExit, settling.To)
		}
	}

	for _, r := range m.requestsDuring(since(s.arrival.To), ops.Purge) {
		wasReady := r.From > s.arrival.To && len(deliveries) == 0 && !m.mayHaveUnobservedDelivery(s.name, span{From: s.arrival.From, To: r.To})
		if r.Queue == s.name && r.Outcome == history.Done && wasReady && len(m.requestsDuring(allTime(), ops.MoveMessages)) == 0 {
			return min(s.latestExit, r.To)
		}
	}
	return s.latestExit
}

// unconfirmedBytes bounds the size of a connection's publishes that are unconfirmed during a span.
func (m *model) unconfirmedBytes(c *history.Connection, during span) (bytes int) {
	for _, x := range m.Messages {
		if x.Channel.Connection == c && x.Overlaps(during) {
			bytes += x.Bytes + overheadMax
		}
	}
	return bytes
}

// checkQuotaHolds checks that a vhost which has long exceeded its quota accepts a publish only for a queue that keeps up,
// or for a small one beside workers.
func (m *model) checkQuotaHolds(x *history.Message) {
	observed := span{From: x.From - BlockLag, To: x.To}
	if x.Outcome != history.Done || !m.faults.onlyBlocksDelay(observed) || x.DedupKey != "" {
		return
	}

	for _, q := range m.faults.quotas {
		isEnforced := q.certain.From < x.From && x.To < q.certain.To
		if !isEnforced || m.vhostBytesAtLeast(observed) <= q.bytes {
			continue
		}

		vhostBytes, mayHaveWorkers := m.vhostAtMost(observed)
		mayGoOn := func(s *stay) bool {
			own := m.bytesAtLeast(s.name, observed)
			mayKeepUp := len(m.consumers[s.name]) > 0 && own <= q.bytes/50
			mayBeSmall := own <= vhostBytes/4 && !m.hasConsumerThroughout(s.name, observed)
			return mayKeepUp || mayHaveWorkers && mayBeSmall
		}
		allLag := func(alternatives []*stay) bool { return !slices.ContainsFunc(alternatives, mayGoOn) }
		if slices.ContainsFunc(m.initialStays(x).required, allLag) {
			m.addViolation(Obligation, "message %d was accepted at %v, although the vhost held its quota of %d bytes", x.ID, x.To, q.bytes)
		}
	}
}

// vhostAtMost bounds the bytes of all queues during a span, and reports whether one may have both messages and consumers.
func (m *model) vhostAtMost(during span) (bytes int, mayHaveWorkers bool) {
	for name := range m.staysByQueue {
		own := m.bytesAtMost(name, during)
		bytes += own
		mayHaveWorkers = mayHaveWorkers || own > 0 && len(m.consumers[name]) > 0
	}
	return bytes, mayHaveWorkers
}

func (m *model) vhostBytesAtLeast(during span) (bytes int) {
	for name := range m.staysByQueue {
		bytes += m.bytesAtLeast(name, during)
	}
	return bytes
}

// bytesAtLeast returns the size of the bodies that are in a queue throughout a span.
func (m *model) bytesAtLeast(name string, during span) (bytes int) {
	for _, s := range m.staysByQueue[name] {
		if m.isPresentDuring(s, during) {
			bytes += s.message.Bytes
		}
	}
	return bytes
}

// checkBlockNotice checks that connection.blocked names a queue of the client's vhost, and is followed by
// connection.unblocked. Only another fault may raise an alarm.
func (m *model) checkBlockNotice(b *history.Block) {
	if b.To == never {
		m.addViolation(Progress, "a connection at node%d has been blocked since %v: %s", b.Node, b.From, b.Reason)
	}

	namesQueue := func(name string) bool {
		return strings.Contains(b.Reason, "'"+name+"'") || strings.Contains(b.Reason, "'amq.gen-")
	}
	isNamed := slices.ContainsFunc(sortedKeys(m.queues), namesQueue) || slices.ContainsFunc(sortedKeys(m.exchanges), namesQueue)

	// An atomic transaction also sends the notice while a destination with a length limit refuses its messages.
	mayRefuse := func(name string) bool { return m.mayHaveSetting(name, allTime(), setting.rejectsPublishes) }
	waitsForFullQueue := strings.Contains(b.Reason, "committed transaction") && slices.ContainsFunc(sortedKeys(m.queues), mayRefuse)

	if !isNamed && !waitsForFullQueue && m.faults.onlyBlocksDelay(span{From: b.From - BlockLag, To: b.From}) {
		m.addViolation(Obligation, "connection.blocked at %v names no queue: %s", b.From, b.Reason)
	}
}

// checkAcknowledgementsPass checks that a blocked client's only consumer of a queue gets the next ready message soon after
// it has acknowledged the previous one.
func (m *model) checkAcknowledgementsPass(b *history.Block) {
	for _, d := range m.Deliveries {
		c := d.Consumer
		if c == nil || c.Start.Channel.Connection != b.Connection || c.Prefetch != 1 || d.Settlement != ops.Ack || c.Start.NoAck {
			continue
		}

		waits := span{From: d.SettledAt, To: d.SettledAt + promptTime}
		mayPass := !c.Start.Channel.Transactional && !m.readsLate(b.Connection) && m.unconfirmedBytes(b.Connection, waits) <= passableBytes && !m.awaitsResponse(b.Connection, waits)
		if b.Intersect(waits) != waits || !mayPass || !m.faults.onlyBlocksDelay(span{From: d.At, To: waits.To}) || !m.hasOnlyPlainConsumer(c) {
			continue
		}

		next := slices.IndexFunc(m.Deliveries, func(later *history.Delivery) bool { return later.Consumer == c && later.At > d.At })
		if next < 0 {
			continue
		}
		if n := m.Deliveries[next]; n.At > waits.To && n.Message >= 0 && m.wasPublishedBefore(n, waits.From) {
			m.addViolation(Progress, "a blocked client acknowledged message %d at %v, and got the next one only at %v", d.Message, d.SettledAt, n.At)
		}
	}
}

// awaitsResponse reports whether a connection has a pending request during a span.
func (m *model) awaitsResponse(c *history.Connection, during span) bool {
	return slices.ContainsFunc(m.Requests, func(r *history.Request) bool {
		return r.Channel != nil && r.Channel.Connection == c && r.Overlaps(during)
	})
}

// hasOnlyPlainConsumer reports whether nothing but c takes or holds back the messages of its queue.
func (m *model) hasOnlyPlainConsumer(c *history.Consumer) bool {
	queue := c.Start.Queue
	isForQueue := func(r *history.Request) bool { return r.Queue == queue }
	hasArguments := m.mayHaveSetting(queue, allTime(), func(x setting) bool { return len(x.Table) > 0 })
	return len(m.consumers[queue]) == 1 && !hasArguments && !slices.ContainsFunc(m.requestsDuring(allTime(), ops.Get, ops.PauseQueue, ops.MoveMessages, ops.Restore), isForQueue)
}

// wasPublishedBefore reports whether a delivered message came straight from a publish that was confirmed before t.
func (m *model) wasPublishedBefore(d *history.Delivery, t timestamp) bool {
	p := location{d.Message, d.Request.Queue, formatDeaths(d.Deaths)}
	return m.hasSingleCopy(p) && !slices.ContainsFunc(m.stays[p], func(s *stay) bool { return !m.isConfirmed(s) || s.arrival.To >= t })
}
