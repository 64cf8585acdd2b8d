package ops

import (
	"math/rand/v2"
	"slices"
)

const (
	// BlockMs is the time within which the steps of the scripts of Blocks begin.
	BlockMs = 10_000
	// BlockHeadroom is a free space at which their backlogs make a disk short, and their further messages raise no alarm.
	BlockHeadroom = 24 << 10

	backlogMessages, backlogMessageBytes = 10, 32 << 10
	backlogBytes                         = backlogMessages * backlogMessageBytes
	blockStepMs                          = 450
)

// Blocks returns a workload of n scripts. Each begins with a backlog in the queue "hog", which goes on growing until it
// is consumed or purged. Meanwhile, an application uses the queue "small". With hasQuotas, an operator sets, changes
// and clears the vhost's quota.
func Blocks(rnd *rand.Rand, n int, hasQuotas bool) (w *Workload, scripts []Script) {
	w = &Workload{QuietMs: 250}
	for program := range n {
		node := rnd.IntN(3)
		s := w.newScripter(rnd, program, func(r role) int { return node + int(r) })

		s.addBacklog()
		pick(s.generator, s.growByPublishes, s.growByPublishes, s.growByDeadLetters, s.growByDelays, s.growByCommits)()
		s.addNeighbour()
		if hasQuotas && s.chance(0.8) {
			s.changeQuotas()
		}

		// The operator's commands keep their order, so a move comes last.
		if s.chance(0.3) {
			s.at(rnd.IntN(BlockMs), operator, Step{Op: MoveQueue, Queue: pick(s.generator, s.Queues...)})
		}
		scripts = append(scripts, s.finish())
	}
	return w, scripts
}

// addBacklog declares and fills "hog", and usually empties it late in the script.
func (s *scripter) addBacklog() {
	declare := Step{Op: DeclareQueue, Queue: "hog", Client: s.first + int(otherReceiver)}
	if s.Program >= 2 { // two durable backlogs are enough for a short disk
		declare.Exclusive = s.chance(0.3)
		declare.Transient = !declare.Exclusive
	}
	s.Queues, s.SetUp = append(s.Queues, "hog"), append(s.SetUp, declare)
	if declare.Transient { // a drain then has to move it
		declare.Client = s.first + int(receiver)
		s.SetUp = append(s.SetUp, declare)
	}
	s.prepare(publishWith("hog", backlogMessages, Message{Bytes: backlogMessageBytes}))

	remedies := [][]Step{{{Op: Qos, Count: 2}, consumeFrom("hog", Ack)}, {consumeFrom("hog", Ack)}, {{Op: Purge, Queue: "hog"}}, nil}
	s.at(BlockMs/2+s.rnd.IntN(BlockMs/5), otherReceiver, pick(s.generator, remedies...)...)
}

func (s *scripter) publishToHog() Step {
	return publishWith("hog", pick(s.generator, 1, 1, 2), Message{Bytes: pick(s.generator, scriptBodyBytes, 400)})
}

// growByPublishes has a worker that passes its jobs on to "hog", and acknowledges them even while it is blocked.
func (s *scripter) growByPublishes() {
	const jobs = 6

	s.declare("jobs")
	s.prepare(publishTo("jobs", jobs))
	s.at(0, producer, Step{Op: Qos, Count: 1}, consumeFrom("jobs", Hold))
	s.every(BlockMs/jobs, 700, BlockMs, producer, settleAll(Ack))

	publish := s.publishToHog()
	if s.chance(0.3) { // one of its two queues may be blocked
		s.declare("copy")
		publish.Message.CC = "copy"
	}
	s.every(blockStepMs, 0, BlockMs, producer, publish)
}

func (s *scripter) growByDeadLetters() {
	args := Table{"x-dead-letter-strategy": pick(s.generator, "at-most-once", "at-least-once")}
	if s.chance(0.5) {
		args["x-message-ttl"] = pick(s.generator, 1, 400)
	} else {
		s.at(0, producer, consumeFrom("in", Reject))
	}
	s.declare("in", args, deadLetteringTo("hog"))
	s.every(blockStepMs, 0, BlockMs, producer, publishTo("in", 1))
}

func (s *scripter) growByDelays() {
	s.prepare(Step{Op: DeclareExchange, Exchange: "later", Type: "x-delayed-message", Args: Table{"x-delayed-type": "fanout"}})
	s.prepare(Step{Op: Bind, Exchange: "later", ToQueue: "hog"})
	if s.chance(0.5) {
		s.declare("copy")
		s.prepare(Step{Op: Bind, Exchange: "later", ToQueue: "copy"})
	}

	publish := publishWith("", 1, Message{DelayMs: pick[int64](s.generator, 400, 2000)})
	publish.Exchange = "later"
	s.every(blockStepMs, 0, BlockMs, producer, publish)
}

// growByCommits passes jobs on to "hog" in transactions, which may be atomic.
func (s *scripter) growByCommits() {
	s.declare("jobs", pick(s.generator, nil, atomicArgs))
	s.prepare(publishTo("jobs", BlockMs/blockStepMs/2))

	steps := []Step{getFrom("jobs", 1, Ack), s.publishToHog(), commitStep}
	for i := range steps {
		steps[i].UnlessCommitting = true
	}
	s.every(2*blockStepMs, 0, BlockMs, worker, steps...)
}

func (s *scripter) addNeighbour() {
	s.declare("small")
	s.at(0, receiver, consumeFrom("small", Ack))
	s.every(blockStepMs, 100, BlockMs, receiver, publishTo("small", 1))
}

// changeQuotas sets quotas that the backlog exceeds by far, just exceeds, is about to reach, or never reaches.
func (s *scripter) changeQuotas() {
	ms := s.rnd.IntN(BlockMs / 5)
	for i := range pick(s.generator, 1, 1, 2, 4) {
		step := Step{Op: SetVHostLimits, MaxBytes: pick(s.generator, backlogBytes/2, backlogBytes-10_000, backlogBytes-10_000, backlogBytes+2500, 2*backlogBytes)}
		if i > 0 && s.chance(0.4) {
			step = Step{Op: ClearVHostLimits}
		}
		s.at(ms, operator, step)
		ms += s.rnd.IntN(BlockMs - ms)
	}
}

// MakeTransient turns some of the durable queues in steps into transient ones. It returns their programs.
func MakeTransient(rnd *rand.Rand, clients []Client, steps []*Step) (programs []int) {
	type queue struct {
		program int
		name    string
	}
	chosen := map[queue]bool{}
	for _, s := range steps {
		if s.Op != DeclareQueue || s.Exclusive || s.Args["x-queue-type"] != nil || s.Args["x-atomic-transactions"] != nil {
			continue
		}

		q := queue{clients[s.Client].VHost, s.Queue}
		if _, isDrawn := chosen[q]; !isDrawn {
			chosen[q] = rnd.IntN(3) == 0
		}
		if chosen[q] {
			s.Transient, programs = true, append(programs, q.program)
		}
	}
	slices.Sort(programs)
	return slices.Compact(programs)
}
