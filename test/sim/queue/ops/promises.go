package ops

import "fmt"

// promises lists the scripts for the promises of docs/develop/guarantees.md and work-queues.md.
var promises = []func(*scripter){
	(*scripter).publishToFullQueue, (*scripter).deadLetterInLine, (*scripter).commitInLine, (*scripter).delayInLine,
	(*scripter).deadLetterSteadily, (*scripter).deadLetterWithoutDestination, (*scripter).moveToFullQueue,
	(*scripter).hangConsumer, (*scripter).idleActiveConsumer, (*scripter).limitPrefetch,
	(*scripter).holdKeys, (*scripter).returnKeys, (*scripter).commitKeys, (*scripter).commitStale,
	(*scripter).reuseDeduplicationKey, (*scripter).followPublishes, (*scripter).failRepeatedly, (*scripter).removeByRule,
	(*scripter).pauseQueue, (*scripter).limitRate, (*scripter).deleteConditionally, (*scripter).publishWithoutConfirms,
	(*scripter).clearPolicy, (*scripter).bindAndPublish,
}

var (
	keyedArgs  = Table{"x-group-header": GroupHeader}
	atomicArgs = Table{"x-atomic-transactions": true}
	commitStep = Step{Op: Commit}
)

// publishToFullQueue keeps publishing from three nodes to a queue that refuses messages.
func (s *scripter) publishToFullQueue() {
	switch limit := 1 + s.rnd.IntN(4); s.rnd.IntN(4) {
	case 0:
		s.declare("full")
		s.prepare(Step{Op: SetPolicy, Name: "limit", Pattern: "^full", Args: Table{"max-length": limit, "overflow": "reject-publish"}})
	case 1:
		s.declare("full", Table{"x-max-length-bytes": limit * scriptBodyBytes, "x-overflow": "reject-publish"})
	default:
		s.declare("full", refusingAbove(limit))
	}
	for i := range 45 {
		s.at(i/9*700+i%9*4, role(i%3), publishTo("full", 1))
	}
	s.every(700, 695, 3000, operator, Step{Op: MoveQueue, Queue: "full"})
}

// contendForPlaces declares the full queue "out". It is slowly emptied, while a publisher tries to take each free
// place. It returns an exchange that routes the key "out" to it, and perhaps to a second queue.
func (s *scripter) contendForPlaces() (exchange string) {
	limit := pick(s.generator, 1, 1, 2, 3)
	s.declare("out", refusingAbove(limit))
	s.prepare(publishTo("out", limit))
	s.every(130, 1400, 3000, otherReceiver, getFrom("out", pick(s.generator, 1, limit), Ack), publishTo("out", 1))
	s.every(700, 3100, ScriptMs, otherReceiver, getFrom("out", limit, Ack))
	if s.chance(0.6) {
		return ""
	}
	s.declare("copy", pick(s.generator, nil, refusingAbove(2)))
	s.prepare(Step{Op: DeclareExchange, Exchange: "both", Type: "fanout"})
	s.prepare(Step{Op: Bind, Exchange: "both", ToQueue: "out"}, Step{Op: Bind, Exchange: "both", ToQueue: "copy"})
	s.every(400, 900, ScriptMs, producer, getFrom("copy", 2, Ack))
	return "both"
}

func (s *scripter) deadLetterInLine() {
	exchange := s.contendForPlaces()
	strategy := pick(s.generator, "at-most-once", "at-least-once")
	s.declare("in", deadLetteringTo("out"), Table{"x-dead-letter-exchange": exchange, "x-dead-letter-strategy": strategy})
	s.prepare(publishTo("in", 18))
	s.at(0, receiver, getFrom("in", 8, Reject))
	s.every(130, 1400, 2700, receiver, getFrom("in", 1, Reject))
	s.at(3000, producer, pick(s.generator, Step{Op: DeleteQueue, Queue: "in"}, Step{Op: Purge, Queue: "in"}, Step{Op: Backup}))
}

func (s *scripter) commitInLine() {
	results := publishTo("out", 8)
	results.Exchange = s.contendForPlaces()
	for _, queue := range s.Queues {
		s.at(ScriptMs, receiver, consumeFrom(queue, Ack))
	}
	s.declare("in", atomicArgs)
	s.prepare(publishTo("in", 2))
	s.at(0, worker, getFrom("in", 1, Ack), publishTo("out", 2), results, publishTo("out", 2), commitStep)
	s.at(s.rnd.IntN(2000), otherWorker, getFrom("in", 1, Ack), publishTo("out", 3), commitStep)
}

func (s *scripter) delayInLine() {
	s.contendForPlaces()
	s.prepare(Step{Op: DeclareExchange, Exchange: "later", Type: "x-delayed-message", Args: Table{"x-delayed-type": "fanout"}})
	s.prepare(Step{Op: Bind, Exchange: "later", ToQueue: "out"})
	delayed := publishWith("out", 8, Message{DelayMs: 100})
	delayed.Exchange = "later"
	s.at(0, producer, delayed)
}

func (s *scripter) deadLetterSteadily() {
	s.declare("out")
	s.declare("in", deadLetteringTo("out"))
	s.prepare(publishTo("in", 40))
	s.at(0, receiver, consumeFrom("in", Hold))
	s.every(50, 500, 2500, receiver, Step{Op: Settle, Count: pick(s.generator, 1, 1, 3), Settlements: []Settlement{Reject}})
}

func (s *scripter) deadLetterWithoutDestination() {
	s.declare("in", deadLetteringTo("late"), Table{"x-dead-letter-strategy": "at-least-once"}, pick(s.generator, nil, keyedArgs))
	s.at(0, receiver, publishWith("in", 3, Message{Groups: "a"}), getFrom("in", 2, Reject, Ack))
	s.at(800, operator, Step{Op: Backup})
	s.at(2000, producer, Step{Op: DeclareQueue, Queue: "late"})
}

func (s *scripter) moveToFullQueue() {
	s.declare("in")
	s.declare("out", refusingAbove(2))
	s.prepare(publishTo("in", 5))
	s.at(0, producer, Step{Op: MoveMessages, Queue: "in", ToQueue: "out"})
}

// hangConsumer lets a preferred consumer time out beside a healthy one, and then respond.
func (s *scripter) hangConsumer() {
	s.declare("jobs", Table{"x-consumer-timeout": pick(s.generator, 300, 600)}, pick(s.generator, nil, nil, keyedArgs, Table{"x-single-active-consumer": true}))
	hung := consumeFrom("jobs", Hold)
	hung.Args = pick(s.generator, nil, Table{"x-priority": 5})
	s.at(0, receiver, Step{Op: Qos, Count: pick(s.generator, 0, 2)}, hung, publishWith("jobs", 3, Message{Groups: "ab"}))
	s.at(100, otherReceiver, consumeFrom("jobs", Ack))
	s.every(600, 1800, ScriptMs, producer, publishTo("jobs", 2))
	if s.chance(0.25) {
		s.at(150, operator, Step{Op: PauseQueue, Queue: "jobs"})
	}
	s.at(3400, otherReceiver, Step{Op: Cancel})
	s.at(3500, receiver, settleAll(pick(s.generator, Ack, Ack, Requeue)))
}

// idleActiveConsumer leaves a single active consumer without messages for most of the time, and then ends it.
func (s *scripter) idleActiveConsumer() {
	s.declare("single", Table{"x-single-active-consumer": true})
	s.at(0, receiver, Step{Op: Qos, Count: 2}, consumeFrom("single", Ack, Hold, Hold), publishTo("single", 1))
	s.at(100, otherReceiver, consumeFrom("single", Ack))
	s.at(100, operator, consumeFrom("single", Ack))
	s.at(3000, producer, publishTo("single", 5))
	s.at(3400, receiver, Step{Op: pick(s.generator, CloseChannel, Cancel, Crash)})
}

func (s *scripter) limitPrefetch() {
	s.declare("jobs")
	s.at(0, receiver, Step{Op: Qos, Count: 2}, consumeFrom("jobs", Hold), publishTo("jobs", 10))
	s.every(700, 500, ScriptMs, receiver, Step{Op: Settle, Count: 1, Settlements: []Settlement{pick(s.generator, Ack, Requeue)}})
}

// holdKeys gives a key to a client on each node, who keeps it while others have credit.
func (s *scripter) holdKeys() {
	s.declare("keyed", keyedArgs, pick(s.generator, nil, nil, Table{"x-message-ttl": 1500}, Table{"x-queue-type": "quorum"}))
	s.prepare(publishWith("keyed", 3, Message{Groups: "123"}), publishWith("keyed", 3, Message{Groups: "123", OddGroups: true, Priority: 9}))
	for r := range operator {
		s.at(0, r, getFrom("keyed", 1, Hold))
		s.at(100, r, consumeFrom("keyed", Hold))
	}
	s.every(2000, 200, ScriptMs, operator, publishWith("keyed", 4, Message{Groups: "1--4", OddGroups: true}))
}

// returnKeys ends the hold on a key in each possible way.
func (s *scripter) returnKeys() {
	retry := Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 900}
	s.declare("keyed", keyedArgs, deadLetteringTo("dead"), pick(s.generator, nil, retry, retry, Table{"x-max-length": 5}))
	s.declare("dead")
	s.prepare(publishWith("keyed", 10, Message{Groups: "aabc-"}))
	for ms := 0; ms < ScriptMs-500; ms += 450 {
		s.at(ms, receiver, getFrom("keyed", 2, pick(s.generator, Requeue, Fail, Reject), pick(s.generator, Ack, Hold)))
	}
	s.at(pick(s.generator, 1500, 3800), producer, Step{Op: Purge, Queue: "keyed"})
}

// commitKeys commits the result of a key's first message to a full queue, while a second worker waits for the key.
func (s *scripter) commitKeys() {
	s.declare("in", keyedArgs, atomicArgs)
	s.declare("out", refusingAbove(1))
	s.prepare(publishTo("out", 1), publishWith("in", 3, Message{Groups: "aab"}))
	s.at(0, worker, getFrom("in", 1, pick(s.generator, Ack, Ack, Reject)), publishTo("out", 2), commitStep)
	s.at(200, otherWorker, consumeFrom("in", Ack))
	s.at(1000, otherWorker, publishTo("out", 1), commitStep)
	s.at(pick(s.generator, 2500, ScriptMs), receiver, consumeFrom("out", Ack))
}

// commitStale commits transactions that must fail: after another has settled their message, and for two queues.
func (s *scripter) commitStale() {
	s.declare("in", atomicArgs, Table{"x-consumer-timeout": 300}, deadLetteringTo("dead"))
	s.declare("out")
	s.declare("dead")
	s.declare("other")
	s.prepare(publishTo("in", 1), publishTo("other", 1))
	s.at(0, worker, consumeFrom("in", pick(s.generator, Ack, Hold, Reject)))
	s.at(100, worker, Step{Op: Cancel})
	s.at(900, otherWorker, getFrom("in", 1, pick(s.generator, Ack, Reject)), publishTo("out", 1), commitStep, getFrom("out", 1, Hold))
	s.at(pick(s.generator, 900, 902, 1200), worker, settleAll(Ack), publishTo("out", 1), commitStep)
	s.at(2000, producer, publishTo("in", 1))
	s.at(2500, otherWorker, getFrom("in", 1, Ack), getFrom("other", 1, Ack), publishTo("out", 1), commitStep)
}

// reuseDeduplicationKey publishes a key directly after the settlement that frees it.
func (s *scripter) reuseDeduplicationKey() {
	s.declare("unique", Table{"x-message-deduplication": true})
	for ms := 0; ms < ScriptMs; ms += 800 {
		publish := publishWith("unique", 1, Message{DedupKey: fmt.Sprint("k", ms)})
		s.at(ms, receiver, publish, getFrom("unique", 1, pick(s.generator, Ack, Ack, Reject)), publish, getFrom("unique", 1, Ack))
	}
}

// followPublishes makes requests that must see the unconfirmed publishes and the returns before them.
func (s *scripter) followPublishes() {
	s.declare("q", pick(s.generator, nil, Table{"x-queue-type": "quorum"}))
	s.every(700, 0, 1500, receiver, publishTo("q", 2), getFrom("q", 4, Requeue, Ack, Fail, Ack))
	s.at(1700, receiver, publishTo("q", 2), Step{Op: Purge, Queue: "q"}, getFrom("q", 2, Ack))
	s.at(2000, receiver, publishTo("q", 3), getFrom("q", 1, Hold), Step{Op: CloseChannel})
	s.at(2500, otherReceiver, getFrom("q", 3, Ack))
	s.at(2800, receiver, consumeFrom("q", Ack))
	s.at(3400, receiver, publishTo("q", 1), Step{Op: Cancel})
}

func (s *scripter) failRepeatedly() {
	s.declare("jobs", Table{"x-delivery-limit": pick(s.generator, 1, 2)}, deadLetteringTo("dead"))
	s.declare("dead")
	s.prepare(publishTo("jobs", 2))
	s.every(500, 0, ScriptMs, receiver, getFrom("jobs", 1, pick(s.generator, Fail, Fail, Requeue)))
}

// removalRules draws arguments by which a queue removes or reorders messages.
func (s *scripter) removalRules() Table {
	return pick(s.generator, Table{"x-message-ttl": 700}, Table{"x-max-length": 2}, Table{"x-max-length-bytes": 2 * scriptBodyBytes}, Table{"x-max-priority": 5})
}

func (s *scripter) removeByRule() {
	s.declare("q", s.removalRules(), pick(s.generator, nil, deadLetteringTo("dead")))
	s.declare("dead")
	s.every(1200, 0, ScriptMs, producer, publishTo("q", 3), publishWith("q", 1, Message{Priority: 3}))
	s.every(1200, 1000, ScriptMs, receiver, getFrom("q", 4, Ack))
}

// pauseQueue uses a paused queue, whose other rules continue.
func (s *scripter) pauseQueue() {
	s.declare("paused", s.removalRules())
	s.at(0, producer, Step{Op: PauseQueue, Queue: "paused"}, publishTo("paused", 4))
	s.every(900, 300, ScriptMs, receiver, getFrom("paused", 1, Ack))
	s.at(1000, otherReceiver, pick(s.generator, consumeFrom("paused", Ack), Step{Op: Purge, Queue: "paused"}, getFrom("paused", 1, Ack)))
	if s.chance(0.4) {
		s.at(2500, producer, Step{Op: ResumeQueue, Queue: "paused"})
	}
}

// limitRate takes messages after an idle period, with gets, several consumers and redeliveries.
func (s *scripter) limitRate() {
	if s.chance(0.7) {
		s.declare("slow", Table{"x-max-delivery-rate": 10}, pick(s.generator, nil, keyedArgs))
	} else {
		s.declare("slow")
		s.prepare(Step{Op: SetPolicy, Name: "rate", Pattern: "^slow", Args: Table{"max-delivery-rate": 10}})
	}
	s.prepare(publishTo("slow", 30))
	s.at(500, receiver, Step{Op: Get, Queue: "slow", Count: 6, NoAck: s.chance(0.5)})
	s.at(1800, receiver, consumeFrom("slow", Requeue, Requeue, Ack))
	s.at(1800, otherReceiver, pick(s.generator, consumeFrom("slow", Requeue, Ack), Step{Op: Consume, Queue: "slow", NoAck: true}))
}

// deleteConditionally asks to delete queues that are in use, that are not empty, and that are receiving a message.
func (s *scripter) deleteConditionally() {
	s.declare("used", pick(s.generator, nil, Table{"x-expires": 1500}))
	s.declare("filled")
	s.at(0, receiver, consumeFrom("used", Ack))
	s.every(1100, 500, ScriptMs, otherReceiver, publishTo("used", 1), Step{Op: DeleteQueue, Queue: "used", IfUnused: true})
	s.at(0, producer, publishTo("filled", 1))
	s.every(1100, 300, ScriptMs, producer, Step{Op: DeleteQueue, Queue: "filled", IfEmpty: true})
	s.declare("polled", Table{"x-expires": 1500})
	s.every(600, 0, ScriptMs, receiver, getFrom("polled", 1, Ack))
	for i := range 4 {
		queue := fmt.Sprint("raced.", i)
		s.declare(queue)
		s.at(200+900*i, receiver, publishWith(queue, 1, Message{Mandatory: true}))
		s.at(200+900*i+i%2, operator, Step{Op: DeleteQueue, Queue: queue, IfEmpty: true})
	}
}

// publishWithoutConfirms publishes bursts from each node, which must hold them during a fault.
func (s *scripter) publishWithoutConfirms() {
	s.declare("q")
	for r := range operator {
		s.workload.Clients[s.first+int(r)].Unconfirmed = true
		s.every(600, 100*int(r), ScriptMs, r, publishTo("q", 3))
		s.at(ScriptMs, r, getFrom("q", 1, Ack))
	}
}

// clearPolicy publishes directly after the deletion of a policy that would remove the messages.
func (s *scripter) clearPolicy() {
	s.declare("q")
	rule := pick(s.generator, Table{"max-length": 1}, Table{"max-length-bytes": scriptBodyBytes}, Table{"message-ttl": 100}, Table{"expires": 3000})
	s.prepare(Step{Op: SetPolicy, Name: "rule", Pattern: "^q", Args: rule}, publishTo("q", 1))
	s.at(500+s.rnd.IntN(2000), producer, Step{Op: ClearPolicy, Name: "rule"}, publishTo("q", 4))
}

// bindAndPublish publishes on each node soon after a change of the bindings on another.
func (s *scripter) bindAndPublish() {
	s.declare("q")
	s.prepare(Step{Op: DeclareExchange, Exchange: "x", Type: "fanout"})
	publish := publishWith("a", 1, Message{Mandatory: true})
	publish.Exchange = "x"
	for i, op := range []Op{Bind, Unbind, Bind, Unbind, Bind} {
		s.at(800*i, producer, Step{Op: op, Exchange: "x", ToQueue: "q"})
	}
	s.every(400, 15, ScriptMs, receiver, publish)
	s.every(400, 15, ScriptMs, otherReceiver, publish)
}
