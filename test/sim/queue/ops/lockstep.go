package ops

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

const (
	// RoundMs is the time between the actions of a program in lockstep. Timers end at different points of a round.
	RoundMs = 1000
	rounds  = 30
	// SpareNode is the node to which no client of such a program connects.
	SpareNode = 2
)

// Lockstep returns a workload of programs that wait after each action until nothing happens any more, so that
// package lockstep can predict every result. They take no action in faultRounds, nor in the next round.
//
// Each program passes messages from the queue "in" through the exchange "x" to "out", and perhaps to "copy".
func Lockstep(rnd *rand.Rand, programs int, faultRounds []int) (w *Workload, scripts []Script) {
	w = &Workload{QuietMs: 250}
	for program := range programs {
		p := lockstepProgram{scripter: w.newScripter(rnd, program, func(r role) int { return (program + int(r)) % SpareNode })}
		p.declareAll()
		if p.chance(0.2) {
			p.addSideQueues()
		}
		actions := p.drawActions()
		for p.round = 1; p.round <= rounds; p.round++ {
			switch {
			case slices.Contains(faultRounds, p.round), slices.Contains(faultRounds, p.round-1):
			case p.round == 1:
				p.publish()
			case p.round == rounds-3 && p.chance(0.5):
				p.do(producer, Step{Op: Bind, Exchange: "x", ToQueue: "spill"}, Step{Op: DeleteQueue, Queue: "out"})
			default:
				pick(p.generator, actions...)()
			}
			for _, queue := range p.Queues[:2] {
				p.at((p.round+1)*RoundMs-60, operator, Step{Op: InspectQueue, Queue: queue})
			}
		}
		if p.kind == byDeadLetter && program%2 == 0 {
			p.do(producer, Step{Op: DropWaiting, Queue: "out"}, Step{Op: Purge, Queue: "out"})
		}
		for i := 1; i < len(p.Queues) && p.kind == byCommit; i++ { // so that no commit waits until it times out
			p.at(p.round*RoundMs+i*200, producer, Step{Op: Consume, Queue: p.Queues[i], NoAck: true})
		}
		scripts = append(scripts, p.finish())
	}
	return w, scripts
}

// handoverKind is how messages reach a program's exchange. There is one kind, because the order among sources is open.
type handoverKind int

const (
	byDeadLetter handoverKind = iota
	byCommit
	byDelay
	byMove
)

type lockstepProgram struct {
	*scripter
	kind   handoverKind
	source Step  // declares "in"
	rules  Table // its arguments, including those of its policy
	policy Step  // its Op is empty if there is none
	round  int

	paused, policyCleared, unbound bool
}

func (p *lockstepProgram) has(argument string) bool { return p.rules[argument] != nil }

func (p *lockstepProgram) do(r role, steps ...Step) { p.at(p.round*RoundMs, r, steps...) }

func (p *lockstepProgram) declareAll() {
	g := p.generator
	p.kind = pick(g, byDeadLetter, byDeadLetter, byDeadLetter, byDeadLetter, byCommit, byCommit, byCommit, byDelay, byMove)
	args := maps.Clone(pick(g, Table{}, Table{}, keyedArgs, keyedArgs, keyedArgs, Table{"x-single-active-consumer": true}, Table{"x-single-active-consumer": true},
		Table{"x-max-priority": 3}, Table{"x-message-deduplication": true}))
	exchange := Step{Op: DeclareExchange, Exchange: "x", Type: "fanout"}
	switch p.kind {
	case byDeadLetter:
		args["x-dead-letter-exchange"], args["x-dead-letter-strategy"] = "x", pick(g, "at-most-once", "at-least-once")
	case byCommit:
		args = maps.Clone(pick(g, Table{}, keyedArgs))
		maps.Copy(args, pick(g, atomicArgs, atomicArgs, atomicArgs, nil))
		maps.Copy(args, pick(g, nil, deadLetteringTo("dead")))
	case byDelay:
		exchange.Type, exchange.Args = "x-delayed-message", Table{"x-delayed-type": "fanout"}
	case byMove:
		delete(args, "x-max-priority")
	}
	p.rules = p.drawRule(args)
	if args["x-group-header"] != nil && !p.has("x-delivery-limit") && p.chance(0.3) {
		args["x-queue-type"] = "quorum"
	}
	if len(p.rules) > 0 && p.chance(0.35) {
		p.policy = policyFor("in", p.rules)
		p.prepare(p.policy)
	} else {
		maps.Copy(args, p.rules)
	}
	maps.Copy(p.rules, args)
	p.source = Step{Op: DeclareQueue, Queue: "in", Args: args, AutoDelete: p.kind != byCommit && !p.has("x-queue-type") && p.chance(0.1)}
	p.Queues = []string{"in"}
	p.prepare(p.source, exchange)
	p.declareDestinations()
}

// policyFor returns a step that gives a queue some arguments by a policy.
func policyFor(queue string, args Table) Step {
	s := Step{Op: SetPolicy, Name: queue, Pattern: "^" + queue, Args: Table{}}
	for key, value := range args {
		s.Args[strings.TrimPrefix(key, "x-")] = value
	}
	return s
}

// addSideQueues adds a queue that expires, and a declaration that must be refused.
func (p *lockstepProgram) addSideQueues() {
	p.prepare(Step{Op: DeclareQueue, Queue: "idle", Args: Table{"x-expires": 3500}})
	p.prepare(pick(p.generator, Step{Op: PauseQueue, Queue: "idle"}, publishTo("idle", 1)))
	for round := 2; round < rounds; round += pick(p.generator, 2, 3, 3, 6) {
		p.at(round*RoundMs-60, operator, Step{Op: InspectQueue, Queue: "idle"})
	}
	conflicting := pick(p.generator, Table{"x-max-priority": 3}, Table{"x-single-active-consumer": true})
	maps.Copy(conflicting, keyedArgs)
	p.at(0, operator, Step{Op: DeclareQueue, Queue: "refused", Args: conflicting})
}

// drawRule returns the arguments of one rule that suits a queue with the given arguments.
func (p *lockstepProgram) drawRule(args Table) Table {
	g := p.generator
	retry := Table{"x-delayed-retry-type": pick(g, "all", "all", "failed", "returned"), "x-delayed-retry-min": pick(g, 1700, 3700)}
	choices := []Table{{}, {"x-max-length": pick(g, 2, 4)}, {"x-max-length-bytes": 4 * scriptBodyBytes}, refusingAbove(3), {"x-delivery-limit": pick(g, 0, 1)}}
	if p.kind != byMove {
		choices = append(choices, retry)
	}
	if args["x-max-priority"] == nil {
		choices = append(choices, Table{"x-message-ttl": 1200}, Table{"x-message-ttl": 4200}, Table{"x-message-ttl": 3200, "x-max-length": 3})
	}
	if p.kind != byDelay {
		choices = append(choices, Table{"x-consumer-timeout": 2100}, Table{"x-consumer-timeout": 2100, "x-delivery-limit": 1})
	}
	return pick(g, choices...)
}

func (p *lockstepProgram) declareDestinations() {
	g := p.generator
	limits := []Table{nil, refusingAbove(1), refusingAbove(2), refusingAbove(3)}
	if p.kind != byMove {
		spilling := deadLetteringTo("spill")
		spilling["x-max-length"], spilling["x-overflow"] = 2, "reject-publish-dlx"
		bytes := Table{"x-max-length-bytes": 2 * scriptBodyBytes, "x-overflow": "reject-publish"}
		limits = append(limits, bytes, bytes, spilling)
	}
	limit := pick(g, limits...)
	if limit != nil && p.chance(0.3) {
		p.prepare(policyFor("out", limit))
		limit = nil
	}
	p.declare("out", limit)
	p.declare("spill")
	if p.rules["x-dead-letter-routing-key"] == "dead" {
		p.declare("dead")
	}
	p.unbound = p.rules["x-dead-letter-strategy"] == "at-least-once" && p.chance(0.3)
	if p.unbound {
		return
	}
	p.prepare(Step{Op: Bind, Exchange: "x", ToQueue: "out"})
	if p.chance(0.3) {
		p.declare("copy", pick(g, nil, refusingAbove(2)))
		p.prepare(Step{Op: Bind, Exchange: "x", ToQueue: "copy"})
	}
}

// drawActions returns the actions of a program, each as often as its weight.
func (p *lockstepProgram) drawActions() (actions []func()) {
	add := func(action func(), weights ...int) {
		actions = append(actions, slices.Repeat([]func(){action}, pick(p.generator, weights...))...)
	}
	add(p.publish, 4, 6)
	add(p.settle, 3, 6)
	add(p.endConsumer, 0, 1, 2)
	add(p.freePlaces, 2, 4)
	add(p.moveQueue, 1, 3)
	add(p.togglePause, 0, 0, 2)
	add(p.changeTopology, 0, 1)
	add(p.purge, 0, 0, 1)
	if p.has("x-single-active-consumer") || p.has("x-consumer-timeout") || p.source.AutoDelete {
		add(p.consume, 4)
	} else {
		add(p.consume, 0, 2, 3)
		add(p.get, 1, 4)
	}
	if p.kind != byDeadLetter {
		add(p.handOver, 6)
	}
	if p.policy.Op != "" && !p.has("x-consumer-timeout") {
		add(p.togglePolicy, 2)
	}
	return actions
}

func (p *lockstepProgram) anyReceiver() role { return pick(p.generator, receiver, otherReceiver) }

// drawMessage draws a message that is sometimes too large for "out".
func (p *lockstepProgram) drawMessage() Message {
	m := Message{Transient: p.chance(0.2), Mandatory: p.chance(0.3)}
	if p.chance(0.25) {
		m.Bytes = pick(p.generator, 2, 3, 3) * scriptBodyBytes
	}
	return m
}

func (p *lockstepProgram) drawPublish() Step {
	g, m := p.generator, p.drawMessage()
	switch {
	case p.has("x-group-header"):
		m.Groups, m.OddGroups, m.Priority = pick(g, "1", "12", "112", "2-", "-"), p.chance(0.3), pick(g, 0, 3)
	case p.has("x-max-priority"):
		m.Priority = p.rnd.IntN(5)
	case p.has("x-message-deduplication"):
		m.DedupKey = pick(g, UniqueKey, "k1", "k2")
	case p.has("x-message-ttl"):
		m.TTLMs = pick(g, 0, 0, 2200)
	}
	if p.has("x-overflow") && m.Groups+m.DedupKey != "" { // each message of a burst takes a place until it is stored
		return publishWith("in", 1, m)
	}
	return publishWith("in", pick(g, 1, 2, 3, 4), m)
}

func (p *lockstepProgram) publish() { p.do(producer, p.drawPublish()) }

// afterPublish sometimes lets a step follow a publish of its client without a pause.
func (p *lockstepProgram) afterPublish(r role, s Step) {
	dropFreesKey := p.has("x-group-header") && (p.has("x-max-length") || p.has("x-max-length-bytes")) // a moment later
	if p.chance(0.4) && !dropFreesKey {
		p.do(r, p.drawPublish())
	}
	p.do(r, s)
}

func (p *lockstepProgram) get() {
	s := getFrom("in", pick(p.generator, 1, 2), Hold)
	if p.chance(0.3) {
		s.NoAck, s.Count = true, 1
	}
	p.afterPublish(p.anyReceiver(), s)
}

func (p *lockstepProgram) consume() {
	s := consumeFrom("in", Hold)
	s.NoAck = p.chance(0.07) && !p.has("x-group-header") && !p.has("x-message-deduplication")
	if p.chance(0.3) && !p.has("x-group-header") {
		s.Args = Table{"x-priority": pick(p.generator, -1, 5)}
	}
	r := p.anyReceiver()
	if !s.NoAck {
		p.do(r, Step{Op: Qos, Count: pick(p.generator, 0, 1, 1, 2, 3)})
	}
	p.do(r, s)
}

func (p *lockstepProgram) settle() {
	p.do(p.anyReceiver(), Step{Op: Settle, Count: 1, Settlements: []Settlement{pick(p.generator, Ack, Reject, Reject, Requeue, Fail)}})
}

func (p *lockstepProgram) endConsumer() {
	if p.chance(0.6) {
		p.afterPublish(p.anyReceiver(), Step{Op: Cancel})
	} else {
		p.do(p.anyReceiver(), Step{Op: pick(p.generator, CloseChannel, CloseChannel, CloseConnection, Crash)})
	}
}

func (p *lockstepProgram) purge() { p.afterPublish(producer, Step{Op: Purge, Queue: "in"}) }

// freePlaces takes messages from a destination, and sometimes tries to take their places.
func (p *lockstepProgram) freePlaces() {
	queue := pick(p.generator, "out", "out", pick(p.generator, p.Queues[1:]...))
	get := Step{Op: Get, Queue: queue, Count: 1, NoAck: true}
	p.do(producer, pick(p.generator, get, Step{Op: Purge, Queue: queue}))
	if p.chance(0.6) {
		p.do(producer, publishTo(queue, pick(p.generator, 1, 3)))
	}
}

func (p *lockstepProgram) handOver() {
	publish := func() Step {
		s := publishWith("out", pick(p.generator, 1, 2, 3), p.drawMessage())
		s.Exchange = "x"
		return s
	}
	switch p.kind {
	case byCommit:
		end := Step{Op: pick(p.generator, Commit, Commit, Commit, Commit, Rollback)}
		for _, s := range []Step{getFrom("in", pick(p.generator, 1, 2), pick(p.generator, Ack, Ack, Reject), Ack), publish(), publish(), end} {
			s.UnlessCommitting = true
			p.do(worker, s)
		}
	case byDelay:
		s := publish()
		s.Message.DelayMs, s.Message.Mandatory = 2450, false
		p.do(producer, s)
	case byMove:
		p.do(producer, Step{Op: MoveMessages, Queue: "in", ToQueue: "out"})
	}
}

func (p *lockstepProgram) moveQueue() {
	p.do(producer, Step{Op: MoveQueue, Queue: pick(p.generator, "in", "in", "out")})
}

func (p *lockstepProgram) togglePause() {
	op := PauseQueue
	if p.paused {
		op = ResumeQueue
	}
	p.paused = !p.paused
	p.do(producer, Step{Op: op, Queue: "in"})
}

func (p *lockstepProgram) togglePolicy() {
	p.policyCleared = !p.policyCleared
	if p.policyCleared {
		p.do(producer, clearPolicyStep(p.policy))
	} else {
		p.do(producer, p.policy)
	}
}

// changeTopology deletes and redeclares "in", or changes the binding of "out".
func (p *lockstepProgram) changeTopology() {
	if p.chance(0.6) && p.kind != byCommit {
		p.do(producer, Step{Op: DeleteQueue, Queue: "in", IfEmpty: p.chance(0.4), IfUnused: p.chance(0.4)}, p.source)
		return
	}
	op := Unbind
	if p.unbound {
		op = Bind
	}
	p.unbound = !p.unbound
	p.do(producer, Step{Op: op, Exchange: "x", ToQueue: "out"})
}
