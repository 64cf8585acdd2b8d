package ops

import (
	"fmt"
	"slices"
)

// action generates a few steps of one client. Its weight is relative to the other actions.
type action struct {
	weight int
	steps  func() []Step
}

// actions returns the actions of the enabled features, with randomized weights.
func (g *generator) actions() []action {
	all := []action{{7, g.publish}}
	for _, a := range []struct {
		needs feature
		action
	}{
		{consumers, action{3, g.consume}},
		{consumers, action{3, g.settle}},
		{consumers, action{2, g.cancel}},
		{consumers, action{1, g.consumeBacklog}},
		{prefetch, action{1, g.qos}},
		{gets, action{3, g.get}},
		{gets, action{1, g.settle}},
		{gets, action{1, g.publishGetPublish}},
		{deduplication, action{1, g.retryRefusedPublish}},
		{overflowModes, action{1, g.deadLetterToFullQueue}},
		{directReplies, action{2, g.directReply}},
		{transactions, action{4, g.endTransaction}},
		{clientFailures, action{2, g.disconnect}},
		{purges, action{1, g.purge}},
		{policies, action{3, g.changePolicy}},
		{queueDeletion, action{1, g.deleteQueue}},
		{selfDeletingQueues, action{2, g.declareQueue}},
		{inMemoryQueues, action{2, g.declareQueue}},
		{topologyChanges, action{2, g.changeTopology}},
		{historyExchanges, action{2, g.changeTopology}},
		{vhostDeletion, action{1, g.deleteVHost}},
		{accessControl, action{3, g.changeAccess}},
		{accessControl, action{3, g.login}},
		{queueMoves, action{2, g.moveQueue}},
		{messageMoves, action{2, g.moveMessages}},
		{backups, action{2, g.backup}},
		{operatorCommands, action{2, g.operatorCommand}},
	} {
		if g.enabled[a.needs] {
			all = append(all, action{a.weight * pick(g, 1, 1, 2), a.steps})
		}
	}
	return all
}

// selectReceiver sets g.client and g.queue to those of a recent consume or get step.
func (g *generator) selectReceiver() {
	if n := len(g.receivers); n > 0 {
		r := pick(g, g.receivers[max(0, n-3):]...)
		g.client, g.queue = r.Client, r.Queue
	}
}

func (g *generator) publish() []Step {
	s := Step{Op: Publish, Key: g.queue, Count: pick(g, 1, 1, 2, 3, 5), Message: g.randomMessage()}
	if len(g.exchanges) > 0 && g.chance(g.exchangeShare) {
		s.Exchange, s.Key = pick(g, g.exchanges...), g.randomKey()
	}
	if g.drawFeature(publishBursts, 0.25) && s.Message.Bytes < 100_000 {
		s.Count = 10 + g.rnd.IntN(30)
	}
	if g.drawFeature(transactions, 0.6) {
		return []Step{s, {Op: Commit}}
	}
	return []Step{s}
}

// publishGetPublish generates a publish, a get, and the same publish again.
func (g *generator) publishGetPublish() []Step {
	publish := g.publish()
	return slices.Concat(publish, g.get(), publish)
}

// retryRefusedPublish fills a queue behind a deduplicating exchange, frees capacity, and publishes the refused key
// again. Independent steps rarely do all of that in this order.
func (g *generator) retryRefusedPublish() []Step {
	if !g.enabled[overflowModes] {
		return g.publish()
	}
	const exchange, queue = "xfull", "qfull"
	if g.declarations[queue] == nil {
		args := Table{
			"x-max-length": 1, "x-overflow": pick(g, "reject-publish", "reject-publish-dlx", "reject-publish-dlx"),
			"x-dead-letter-exchange": "", "x-dead-letter-routing-key": g.queues[len(g.queues)-1],
		}
		if g.chance(0.3) {
			args["x-message-deduplication"] = true
		}
		g.declarations[queue] = []Step{{Op: DeclareQueue, Queue: queue, Args: args}}
	}
	steps := []Step{
		{Op: DeclareExchange, Exchange: exchange, Type: "x-message-deduplication", Args: Table{"x-cache-size": 10_000}},
		g.declarations[queue][0],
		{Op: Bind, Exchange: exchange, ToQueue: queue},
	}
	if g.chance(0.4) {
		steps = append(steps, Step{Op: Bind, Exchange: exchange, ToQueue: g.queue})
	}
	filler := Step{Op: Publish, Key: queue, Count: 1, Message: Message{Bytes: 16}}
	refusedPublish := Step{Op: Publish, Exchange: exchange, Key: "a", Count: 1, Message: g.randomMessage()}
	refusedPublish.Message.DedupKey = fmt.Sprint("r", g.rnd.IntN(1000))
	drain := Step{Op: Get, Queue: queue, Count: 2, Settlements: []Settlement{Ack}}
	for _, s := range []Step{filler, refusedPublish, drain, refusedPublish} {
		steps = append(steps, s)
		if g.enabled[transactions] {
			steps = append(steps, Step{Op: Commit})
		}
	}
	return steps
}

// deadLetterToFullQueue rejects a message while its dead-letter queue is full. The dead letter must wait. The
// queues have no other feature, so that nothing else explains its loss.
func (g *generator) deadLetterToFullQueue() []Step {
	const source, destination = "waiting.source", "waiting.destination"
	if g.portable { // RabbitMQ drops the dead letter
		return g.publish()
	}
	g.declarations[source] = []Step{{Op: DeclareQueue, Queue: source, Args: Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": destination}}}
	return []Step{
		{Op: DeclareQueue, Queue: destination, Args: Table{"x-max-length": 1, "x-overflow": "reject-publish"}},
		g.declarations[source][0],
		{Op: Publish, Key: destination, Count: 1, Message: Message{Bytes: 16}},
		{Op: Publish, Key: source, Count: 1, Message: Message{Bytes: 16}}, {Op: Commit},
		{Op: Get, Queue: source, Count: 1, Settlements: []Settlement{Reject}}, {Op: Commit},
	}
}

// longDelayMs is a delay of 49.7 days. It outlasts every run, unless it is truncated to 32 bits.
const longDelayMs = 1<<32 + 50

func (g *generator) randomMessage() Message {
	m := Message{Bytes: pick(g, 16, 16, 100), Mandatory: g.chance(0.2), Transient: g.chance(0.1)}
	if len(g.exchanges) > 0 {
		m.Colour = pick(g, "red", "red", "blue")
	}
	if g.drawFeature(largeMessages, 0.4) {
		m.Bytes = pick(g, 1000, 3000, 3000, 20_000, 20_000, 300_000)
		for _, size := range []int{g.limits.PartBytes, g.limits.PieceBytes} {
			if size > 0 { // thousands of parts would take most of the run's time
				m.Bytes = min(m.Bytes, 10*size)
			}
		}
	}
	if g.drawFeature(expiry, 0.3) {
		m.TTLMs = pick(g, 1, 50, 500, 2000)
	}
	if g.drawFeature(delayedExchanges, 0.7) {
		m.DelayMs = pick[int64](g, 1, 1, 50, 50, 500, 500, 2000, 2000, longDelayMs)
	}
	if g.drawFeature(priorities, 0.6) {
		m.Priority = pick(g, 1, 2, 9)
	}
	if g.drawFeature(deduplication, 0.8) {
		m.DedupKey = pick(g, UniqueKey, UniqueKey, "k1", "k1", "k2")
	}
	m.NoHistory = g.drawFeature(historyExchanges, 0.1)
	if g.drawFeature(ccAndBCCKeys, 0.3) {
		m.CC = g.randomKey()
	}
	if g.drawFeature(ccAndBCCKeys, 0.3) {
		m.BCC = g.randomKey()
	}
	return m
}

func (g *generator) randomSettlement() Settlement {
	choices := []Settlement{Ack}
	if g.enabled[rejects] {
		choices = append(choices, Reject, Reject)
	}
	if g.enabled[requeues] {
		choices = append(choices, Requeue, Fail)
	}
	return pick(g, choices...)
}

func (g *generator) randomSettlements() (all []Settlement) {
	if g.chance(0.3) {
		return []Settlement{Hold}
	}
	for range pick(g, 1, 1, 2, 3) {
		all = append(all, g.randomSettlement())
	}
	if g.chance(0.2) {
		all = append(all, Hold)
	}
	return all
}

func (g *generator) consume() []Step {
	s := Step{Op: Consume, Queue: g.queue, NoAck: g.drawFeature(autoAck, 0.6), Exclusive: g.chance(0.04)}
	if !s.NoAck {
		s.Settlements = g.randomSettlements()
	}
	if g.drawFeature(priorities, 0.3) {
		s.Args = Table{"x-priority": pick(g, -1, 5)}
	}
	steps := []Step{s}
	if g.drawFeature(prefetch, 0.7) {
		steps = append(g.qos(), s)
	}
	if g.chance(0.5) { // the consumer finds a backlog
		steps = append(g.publish(), steps...)
	}
	if g.chance(0.4) { // a short-lived consumer, which ends while deliveries are in flight
		end := pick(g, Step{Op: Cancel}, Step{Op: Cancel}, Step{Op: CloseChannel}, Step{Op: CloseConnection})
		end.PauseMs = pick(g, 0, 1, 2, 3, 4, 6, 20)
		steps = append(steps, end)
	}
	return steps
}

// consumeBacklog generates a worker that consumes a backlog, settles all of it at once, and ends.
func (g *generator) consumeBacklog() []Step {
	publish := g.publish()
	publish[0].Exchange, publish[0].Key = "", g.queue
	if publish[0].Message.Bytes < 100_000 {
		publish[0].Count = pick(g, 3, 6, 12)
	}
	steps := append(publish, Step{Op: Qos}, Step{Op: Consume, Queue: g.queue, Settlements: []Settlement{Hold}},
		Step{Op: Settle, PauseMs: 20, Settlements: []Settlement{g.randomSettlement()}})
	if g.enabled[transactions] {
		steps = append(steps, Step{Op: Commit})
	}
	if g.drawFeature(queueDeletion, 0.3) {
		return append(steps, g.deleteQueue()...)
	}
	return append(steps, Step{Op: pick(g, Cancel, CloseChannel, CloseConnection)})
}

func (g *generator) qos() []Step {
	return []Step{{Op: Qos, Count: pick(g, 1, 1, 2, 5), Global: !g.portable && g.chance(0.2)}}
}

// settle generates a settlement, sometimes directly followed by an operation that must see its effect.
func (g *generator) settle() []Step {
	g.selectReceiver()
	steps := []Step{{Op: Settle, Count: pick(g, 0, 0, 1, 2), Settlements: []Settlement{g.randomSettlement()}}}
	if g.drawFeature(requeues, 0.1) {
		steps[0] = Step{Op: Recover}
	}
	if g.drawFeature(transactions, 0.7) {
		steps = append(steps, Step{Op: Commit})
	}
	switch {
	case g.drawFeature(purges, 0.2):
		return append(steps, g.purge()...)
	case g.drawFeature(queueDeletion, 0.2):
		return append(steps, g.deleteQueue()...)
	case g.drawFeature(gets, 0.3):
		return append(steps, g.get()...)
	case g.chance(0.3):
		return append(steps, Step{Op: pick(g, Cancel, CloseChannel, CloseConnection)})
	case g.chance(0.4):
		return append(steps, g.publish()...)
	}
	return steps
}

func (g *generator) cancel() []Step {
	g.selectReceiver()
	if g.chance(0.4) {
		p := g.publish()
		p[0].Async = true
		return append(p, Step{Op: Cancel})
	}
	return []Step{{Op: Cancel}}
}

func (g *generator) get() []Step {
	s := Step{Op: Get, Queue: g.queue, Count: pick(g, 1, 2, 3, 8), NoAck: g.drawFeature(autoAck, 0.4)}
	if !s.NoAck {
		s.Settlements = g.randomSettlements()
	}
	return []Step{s}
}

func (g *generator) directReply() []Step {
	if !g.hasReplyConsumer || g.chance(0.2) {
		g.hasReplyConsumer = true
		return []Step{{Op: Consume, Queue: ReplyQueue, NoAck: true}}
	}
	steps := g.publish()
	steps[0].Exchange, steps[0].Key, steps[0].Message = "", ReplyQueue, Message{Bytes: steps[0].Message.Bytes}
	return steps
}

func (g *generator) endTransaction() []Step {
	return []Step{{Op: pick(g, Commit, Commit, Commit, Rollback)}}
}

func (g *generator) disconnect() []Step {
	g.selectReceiver()
	s := Step{Op: pick(g, CloseChannel, CloseChannel, CloseConnection, Crash, StopReading)}
	if s.Op == StopReading {
		s.Count = pick(g, 20, 200, 1000)
	}
	return []Step{s}
}

func (g *generator) purge() []Step {
	return []Step{{Op: pick(g, Purge, Purge, ForcePurge), Queue: g.queue}}
}

func (g *generator) declareQueue() []Step { return g.redeclare(g.queue) }

func (g *generator) deleteQueue() []Step {
	s := Step{Op: pick(g, DeleteQueue, DeleteQueue, ForceDeleteQueue), Queue: g.queue}
	quorum := slices.ContainsFunc(g.declarations[s.Queue], func(q Step) bool { return q.Args["x-queue-type"] == "quorum" })
	if !g.portable || !quorum { // RabbitMQ closes the connection on a conditional deletion of a quorum queue
		s.IfUnused, s.IfEmpty = g.chance(0.25), g.chance(0.3)
	}
	if g.chance(0.2) {
		return []Step{s}
	}
	return append([]Step{s}, g.redeclare(s.Queue)...)
}

func (g *generator) changeTopology() []Step {
	if len(g.exchanges) == 0 {
		return g.declareQueue()
	}
	switch x := pick(g, g.exchanges...); g.rnd.IntN(5) {
	case 0:
		return append([]Step{{Op: DeleteExchange, Exchange: x, IfUnused: g.chance(0.2)}}, g.redeclare(x)...)
	case 1, 2:
		s := pick(g, g.bindings...)
		s.Op = Unbind
		return []Step{s}
	case 3:
		g.bindings = append(g.bindings, g.randomBinding(x))
		return slices.Clone(g.bindings[len(g.bindings)-1:])
	}
	return []Step{pick(g, g.bindings...)}
}
