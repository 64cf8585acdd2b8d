package ops

import (
	"math/rand/v2"
	"slices"
)

// AtomicSource is the first queue of a Pipeline.
const AtomicSource = "stage.0"

// pipeline generates the steps of workers that pass messages through two queues with atomic transactions.
type pipeline struct {
	*generator
	producer int
	workers  [2][]int // by stage; a worker settles messages of one queue only
	timesOut bool     // the first queue has a consumer timeout
}

const (
	pipelineTimeoutMs = 100
	secondStage       = "stage.1"
	resultExchange    = "results"
)

// Pipeline adds a program whose workers use atomic transactions. It returns the steps that declare its queues,
// and its actions. No queue drops a message, so the deliveries show which transactions took effect.
func (w *Workload) Pipeline(rnd *rand.Rand) (program int, setUp []Step, actions [][]Step) {
	p := pipeline{generator: &generator{rnd: rnd, limits: w.programs[0].limits}}
	p.enabled[largeMessages], p.timesOut = p.chance(0.3), p.chance(0.5)
	program, p.producer = w.newProgram()
	for i := range 5 {
		c := Client{Node: i, VHost: program, Transactional: true}
		if i == 2 && p.chance(0.5) {
			c.STOMP = "1.2"
		}
		p.workers[i/3], w.Clients = append(p.workers[i/3], len(w.Clients)), append(w.Clients, c)
	}
	setUp = p.declareAll()
	for range 4 + rnd.IntN(8) {
		action := pick(p.generator, p.transform, p.transform, p.transform, p.compete, p.compete, p.operate)(w)
		action[0].PauseMs = DrawPause(rnd)
		actions = append(actions, action)
	}
	return program, setUp, actions
}

func (p *pipeline) declareAll() []Step {
	source := Table{"x-atomic-transactions": true, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "rejected"}
	if p.timesOut {
		source["x-consumer-timeout"] = pipelineTimeoutMs
	}
	steps := []Step{
		{Op: DeclareQueue, Queue: "rejected"},
		{Op: DeclareQueue, Queue: AtomicSource, Args: source},
		{Op: DeclareQueue, Queue: secondStage, Args: Table{"x-atomic-transactions": true}},
		{Op: DeclareExchange, Exchange: resultExchange, Type: "fanout"},
		{Op: DeclareQueue, Queue: "result.0"},
		{Op: DeclareQueue, Queue: "result.1", Args: pick(p.generator, nil, nil, nil, Table{"x-max-length": 5, "x-overflow": "reject-publish"})},
		{Op: Bind, Exchange: resultExchange, ToQueue: "result.0"},
		{Op: Bind, Exchange: resultExchange, ToQueue: "result.1"},
	}
	for i := range steps {
		steps[i].Client = p.producer + i%3 // spreads the queues over the groups
	}
	return steps
}

func (p *pipeline) produce(count int) Step {
	return Step{Op: Publish, Client: p.producer, Key: AtomicSource, Count: count, Message: Message{Bytes: 16}}
}

// receive returns the steps with which a worker takes up to count messages.
func (p *pipeline) receive(w *Workload, worker int, queue string, count int, s Settlement) []Step {
	if w.Clients[worker].STOMP == "" && p.chance(0.5) {
		return []Step{{Op: Get, Client: worker, Queue: queue, Count: count, Settlements: []Settlement{s}}}
	}
	return []Step{
		{Op: Qos, Client: worker, Count: count},
		{Op: Consume, Client: worker, Queue: queue, Settlements: []Settlement{s}},
		{Op: Cancel, Client: worker, PauseMs: 15},
	}
}

// finish returns the steps with which a worker publishes its results and commits.
func (p *pipeline) finish(worker int) (steps []Step) {
	for range pick(p.generator, 1, 1, 2) {
		s := Step{Op: Publish, Client: worker, Count: pick(p.generator, 1, 1, 3), Message: Message{Bytes: p.randomMessage().Bytes}}
		if s.Key = pick(p.generator, secondStage, secondStage, AtomicSource, "", ""); s.Key == "" {
			s.Exchange, s.Key = resultExchange, "a"
		}
		steps = append(steps, s)
	}
	steps = append(steps, Step{Op: pick(p.generator, Commit, Commit, Commit, Commit, Commit, Commit, Rollback), Client: worker, Async: p.chance(0.3)})
	if p.chance(0.1) {
		steps = append(steps, Step{Op: Crash, Client: worker})
	}
	return steps
}

// transform generates one transaction of either stage.
func (p *pipeline) transform(w *Workload) []Step {
	stage, count := pick(p.generator, 0, 0, 1), pick(p.generator, 1, 1, 3)
	worker, settlement := pick(p.generator, p.workers[stage]...), pick(p.generator, Ack, Ack, Ack, Ack, Reject, Requeue)
	return slices.Concat([]Step{p.produce(count)}, p.receive(w, worker, []string{AtomicSource, secondStage}[stage], count, settlement), p.finish(worker))
}

// compete generates two workers that receive the same message after a consumer timeout, and both commit. The
// first acknowledges it before or after the timeout.
func (p *pipeline) compete(w *Workload) []Step {
	if !p.timesOut {
		return p.transform(w)
	}
	at := p.rnd.IntN(3)
	slow, fast := p.workers[0][at], p.workers[0][(at+1)%3]
	steps := []Step{
		p.produce(1), {Op: Qos, Client: slow, Count: 1},
		{Op: Consume, Client: slow, Queue: AtomicSource, Settlements: []Settlement{pick(p.generator, Ack, Hold)}},
		{Op: Cancel, Client: slow, PauseMs: 15},
	}
	second := p.receive(w, fast, AtomicSource, 1, Ack)
	second[0].PauseMs = 3 * pipelineTimeoutMs
	commits := [][]Step{append([]Step{{Op: Settle, Client: slow, Settlements: []Settlement{Ack}}}, p.finish(slow)...), p.finish(fast)}
	first := p.rnd.IntN(2)
	return slices.Concat(steps, second, commits[first], commits[1-first])
}

// operate generates a transaction during a backup or the move of a queue.
func (p *pipeline) operate(w *Workload) []Step {
	steps := p.transform(w)
	command := pick(p.generator, Step{Op: Backup}, Step{Op: MoveQueue, Queue: pick(p.generator, AtomicSource, AtomicSource, secondStage, "result.0")})
	command.Client, command.Async = p.producer, true
	at := slices.IndexFunc(steps[1:], func(s Step) bool { return s.Op == Publish }) + 1
	steps[at].PauseMs = p.rnd.IntN(20)
	return slices.Insert(steps, at, command)
}
