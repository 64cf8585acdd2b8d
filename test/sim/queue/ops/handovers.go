package ops

import (
	"math/rand/v2"
	"strings"
)

const (
	// HandoverMs is the time within which the steps of the scripts of Handovers begin.
	HandoverMs = 7000
	// handoverStepMs is the interval of their steps. The model needs confirms this often to know that a queue is
	// available during a fault.
	handoverStepMs = 230
)

// handoverKeys are routing keys. Each names its destinations.
var handoverKeys = []string{"full", "polled", "full.polled", "polled.unread", "unread.full", "unread"}

// Handovers returns a workload of n scripts, in which one source steadily passes messages through the exchange "x" to
// changing sets of three queues:
//   - "full" refuses messages, and is emptied slowly.
//   - "polled" is emptied all the time, which shows when messages arrive.
//   - "unread" has no client until the end, so that no fault hides its order.
func Handovers(rnd *rand.Rand, n int) (w *Workload, scripts []Script) {
	w = &Workload{QuietMs: 250}
	for program := range n {
		node := rnd.IntN(3)
		s := w.newScripter(rnd, program, func(r role) int { return node + int(r) })
		pick(s.generator, s.fanOutRejected, s.fanOutRejected, s.fanOutRejected, s.fanOutExpired, s.fanOutDelayed, s.fanOutCommitted)()
		for range pick(s.generator, 0, 2, 5) {
			s.at(rnd.IntN(HandoverMs), operator, Step{Op: MoveQueue, Queue: pick(s.generator, s.Queues...)})
		}
		scripts = append(scripts, s.finish())
	}
	return w, scripts
}

var directExchange = Step{Op: DeclareExchange, Exchange: "x", Type: "direct"}

func (s *scripter) fanOutRejected() {
	s.declareDeadLetterSource(nil)
	first := pick(s.generator, Reject, Hold) // with Hold, the order of the rejects differs from that of the queue
	for ms := 0; ms < HandoverMs; ms += handoverStepMs {
		s.at(ms, receiver, s.publishFanOut("entry"), s.publishFanOut("entry"), getFrom("in", 4, first, Reject), settleAll(Reject))
	}
}

func (s *scripter) fanOutExpired() {
	s.declareDeadLetterSource(Table{"x-message-ttl": pick(s.generator, 1, 400)})
	for ms := 0; ms < HandoverMs; ms += handoverStepMs {
		s.at(ms, receiver, s.publishFanOut("entry"), s.publishFanOut("entry"))
	}
}

func (s *scripter) fanOutDelayed() {
	s.addDestinations(Step{Op: DeclareExchange, Exchange: "x", Type: "x-delayed-message", Args: Table{"x-delayed-type": "direct"}})
	s.sometimesReplaceFullQueue()
	for i := range 2 * HandoverMs / handoverStepMs {
		publish := s.publishFanOut("x")
		publish.Message.DelayMs = 400
		s.at(i/2*handoverStepMs, receiver, publish)
	}
}

func (s *scripter) fanOutCommitted() {
	s.declare("in", atomicArgs)
	s.addDestinations(directExchange)
	s.prepare(publishTo("in", HandoverMs/handoverStepMs/2))
	for ms := 0; ms < HandoverMs-2*handoverStepMs; ms += 2 * handoverStepMs {
		r := pick(s.generator, worker, otherWorker)
		for _, step := range []Step{getFrom("in", 1, Ack), s.publishFanOut("x"), s.publishFanOut("x"), s.publishFanOut("x"), commitStep} {
			step.UnlessCommitting = true
			s.at(ms, r, step)
		}
	}
	s.at(HandoverMs, receiver, consumeFrom("full", Ack), consumeFrom("unread", Ack)) // so that no commit waits until it times out
}

// declareDeadLetterSource declares the queue "in" behind the exchange "entry", and its destinations.
func (s *scripter) declareDeadLetterSource(args Table) {
	s.declare("in", args, Table{"x-dead-letter-exchange": "x", "x-dead-letter-strategy": pick(s.generator, "at-most-once", "at-least-once")})
	s.prepare(Step{Op: DeclareExchange, Exchange: "entry", Type: "fanout"}, Step{Op: Bind, Exchange: "entry", ToQueue: "in"})
	s.addDestinations(directExchange)
	s.sometimesReplaceFullQueue()
}

// publishFanOut draws a publish whose message is sometimes larger than a byte limit of "full".
func (s *scripter) publishFanOut(exchange string) Step {
	publish := publishTo(pick(s.generator, handoverKeys...), pick(s.generator, 1, 1, 1, 2))
	publish.Exchange = exchange
	if s.chance(0.1) {
		publish.Message.Bytes *= pick(s.generator, 2, 4)
	}
	return publish
}

// addDestinations declares the exchange and its queues, and adds their clients.
func (s *scripter) addDestinations(exchange Step) {
	byteLimit := Table{"x-max-length-bytes": 3 * scriptBodyBytes, "x-overflow": "reject-publish"}
	s.declare("full", pick(s.generator, refusingAbove(1), refusingAbove(2), refusingAbove(4), byteLimit))
	s.declare("polled")
	s.declare("unread", pick(s.generator, nil, nil, refusingAbove(3)))
	s.prepare(exchange)
	for _, queue := range []string{"full", "polled", "unread"} {
		s.prepare(handoverBindings(queue)...)
	}
	s.every(handoverStepMs, 100, HandoverMs, otherReceiver, publishTo("polled", 1), getFrom("polled", 50, Ack))
	readsFrom := pick(s.generator, 1500, 3000, 3000, HandoverMs)
	s.every(handoverStepMs, readsFrom, HandoverMs, producer, getFrom("full", pick(s.generator, 1, 1, 2), Ack))
	if s.chance(0.6) {
		s.every(handoverStepMs, readsFrom+pick(s.generator, 0, 100), pick(s.generator, 4000, HandoverMs, HandoverMs), producer, publishTo("full", pick(s.generator, 1, 2)))
	}
}

func handoverBindings(queue string) (steps []Step) {
	for _, key := range handoverKeys {
		if strings.Contains(key, queue) {
			steps = append(steps, Step{Op: Bind, Exchange: "x", Key: key, ToQueue: queue})
		}
	}
	return steps
}

// sometimesReplaceFullQueue deletes "full" while messages wait for it, and declares a successor without a limit.
func (s *scripter) sometimesReplaceFullQueue() {
	if s.chance(0.25) {
		ms := 3000 + s.rnd.IntN(HandoverMs-3000)
		s.at(ms, producer, Step{Op: DeleteQueue, Queue: "full"}, Step{Op: DeclareQueue, Queue: "full"})
		s.at(ms, producer, handoverBindings("full")...)
	}
}
