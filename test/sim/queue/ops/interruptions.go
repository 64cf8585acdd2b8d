package ops

import "math/rand/v2"

const (
	// QuietFromMs is when the scripts of Interruptions send their last acknowledgements. They then cause no write
	// until QuietUntilMs, because any write would also store those acknowledgements.
	QuietFromMs, QuietUntilMs = 1500, 2500
	// lastDelayMs ends several seconds after the cluster has recovered from a fault in the quiet period.
	lastDelayMs = 12_000
	// balancedMs is when the leaders have been balanced too, so that no new one can explain a redelivered flag.
	balancedMs = 15_000
)

// Interruptions returns a workload of scripts that leave unfinished work to a move, or to a fault in their quiet period.
func Interruptions(rnd *rand.Rand) (w *Workload, scripts []Script) {
	w = &Workload{QuietMs: 250}

	// The scripts share their groups, so they must agree on which writes precede the quiet period.
	g := &generator{rnd: rnd}
	acknowledge := pick(g, (*scripter).acknowledgeLate, (*scripter).acknowledgeBesidePublishes,
		(*scripter).acknowledgeBesidePublishes, (*scripter).acknowledgeOnArrival)

	for program, write := range []func(*scripter){
		acknowledge, acknowledge, (*scripter).settleDuringMove, (*scripter).mixDelays, (*scripter).mixDelays,
		(*scripter).leaveBacklog, (*scripter).publishAfterConsumer,
	} {
		node := rnd.IntN(3)
		s := w.newScripter(rnd, program, func(r role) int { return node + int(r) })
		write(s)
		scripts = append(scripts, s.finish())
	}
	return w, scripts
}

// acknowledgeLate has a consumer on each node, which acknowledges a few messages long after they have arrived.
func (s *scripter) acknowledgeLate() {
	s.declare("jobs")
	s.at(100, operator, publishTo("jobs", 9))

	for r := range operator {
		s.at(0, r, consumeFrom("jobs", Hold))
		s.at(QuietFromMs, r, Step{Op: Settle, Count: 1 + s.rnd.IntN(3), Settlements: []Settlement{Ack}})
	}
}

// acknowledgeBesidePublishes is acknowledgeLate at a moment when the groups can expect another publish. The messages go
// to other queues, because a delivery could cause a further write.
func (s *scripter) acknowledgeBesidePublishes() {
	s.acknowledgeLate()

	s.prepare(Step{Op: DeclareExchange, Exchange: "logs", Type: "fanout"})
	for _, queue := range []string{"log.a", "log.b", "log.c"} { // probably some in each group
		s.declare(queue)
		s.prepare(Step{Op: Bind, Exchange: "logs", ToQueue: queue})
	}
	s.publishUntilQuiet("logs", "")
}

// acknowledgeOnArrival has a consumer on each node, which keeps up with a publisher.
func (s *scripter) acknowledgeOnArrival() {
	s.declare("jobs")
	for r := range operator {
		s.at(0, r, consumeFrom("jobs", Ack))
	}
	s.publishUntilQuiet("", "jobs")
}

// publishUntilQuiet publishes steadily, and for the last time one interval before the quiet period.
func (s *scripter) publishUntilQuiet(exchange, key string) {
	publish := publishTo(key, 2)
	publish.Exchange = exchange

	intervalMs := pick(s.generator, 10, 25, 60)
	s.every(intervalMs, QuietFromMs-12*intervalMs, QuietFromMs, operator, publish)
}

// settleDuringMove settles a message every few milliseconds while its queue moves, so that the nodes have to hold
// some of the settlements back.
func (s *scripter) settleDuringMove() {
	const moveMs, heldCount, intervalMs = 300, 25, 3

	s.declare("jobs", deadLetteringTo("dead"))
	s.declare("dead")
	s.prepare(publishTo("jobs", int(operator)*heldCount))
	s.at(moveMs, operator, Step{Op: MoveQueue, Queue: "jobs"})

	for r := range operator {
		s.at(0, r, Step{Op: Qos, Count: heldCount}, pick(s.generator, consumeFrom("jobs", Hold), getFrom("jobs", heldCount, Hold)))
		for i := range heldCount {
			settlement := pick(s.generator, Ack, Ack, Ack, Reject, Requeue)
			s.at(moveMs+i*intervalMs+int(r), r, Step{Op: Settle, Count: 1, Settlements: []Settlement{settlement}})
		}
	}
}

// mixDelays publishes messages whose delays end in another order. It then polls their queue, which shows when each
// one arrives.
func (s *scripter) mixDelays() {
	s.declare("out")
	s.prepare(Step{Op: DeclareExchange, Exchange: "later", Type: "x-delayed-message", Args: Table{"x-delayed-type": "fanout"}})
	s.prepare(Step{Op: Bind, Exchange: "later", ToQueue: "out"})

	delaysMs := []int64{300, QuietUntilMs, 2 * QuietUntilMs, lastDelayMs - 1500, lastDelayMs}
	for _, i := range s.rnd.Perm(len(delaysMs)) {
		delayed := publishWith("out", 1, Message{DelayMs: delaysMs[i]})
		delayed.Exchange = "later"
		s.at(0, producer, delayed)
	}

	s.every(400, QuietUntilMs, lastDelayMs+400, receiver, getFrom("out", len(delaysMs), Ack))
}

// leaveBacklog fetches a few messages of a backlog, which may have priorities, and takes the rest long after the fault.
func (s *scripter) leaveBacklog() {
	s.declare("jobs", Table{"x-max-priority": 3})
	s.prepare(publishTo("jobs", 40))
	s.prepare(publishWith("jobs", 3, Message{Priority: pick(s.generator, 0, 3)}))

	s.at(0, receiver, getFrom("jobs", 2, Ack))
	s.at(balancedMs, receiver, consumeFrom("jobs", Ack))
}

// publishAfterConsumer has a consumer that waits on an empty queue, and may end with its node. The next messages come
// long after the fault.
func (s *scripter) publishAfterConsumer() {
	s.declare("jobs")
	s.prepare(publishTo("jobs", 1))
	s.at(0, receiver, consumeFrom("jobs", Ack))

	s.at(balancedMs, producer, publishTo("jobs", 2))
	s.at(balancedMs+100, producer, getFrom("jobs", 2, Ack))
}
