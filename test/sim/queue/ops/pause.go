package ops

import "slices"

// DeliveryControls returns commands that pause, resume and limit the queues of a generated program. They belong
// at random positions, in their order.
func (w *Workload) DeliveryControls() (steps []Step) {
	g := pick(w.programs[0], w.programs...)
	for range 1 + g.rnd.IntN(3) {
		queue := pick(g, g.queues[0], pick(g, g.queues...))
		begin, end := Step{Op: PauseQueue, Queue: queue}, Step{Op: ResumeQueue, Queue: queue}
		if g.chance(0.3) {
			begin = Step{Op: SetPolicy, Name: "rate", Priority: pick(g, -1, 9), Pattern: pick(g, "^q", "^"+queue), Args: Table{"max-delivery-rate": pick(g, 100, 500)}}
			end = clearPolicyStep(begin)
		}
		steps = append(steps, pick(g, []Step{begin}, []Step{begin, end}, []Step{begin, end})...)
	}
	for i := range steps {
		steps[i].Client, steps[i].Async = pick(g, g.clients...), g.chance(0.3)
	}
	return steps
}

// PausedQueue adds a program, and returns steps that pause a queue with consumers, publish to it through every
// node, and resume it. The pause is the last step of Before if pauseFirst is set, and otherwise the first of After.
func (w *Workload) PausedQueue(pauseFirst bool) LeaderScenario {
	const queue = "paused"
	g := w.programs[0]
	program, first := w.newProgram()
	client := func() int { return first + g.rnd.IntN(3) }
	s := LeaderScenario{Program: program, Queue: queue, Before: []Step{{Op: DeclareQueue, Client: first, Queue: queue}}}
	publish := Step{Op: Publish, Key: queue, Count: 2, Message: Message{Bytes: 16}}
	var whilePaused []Step
	for publish.Client = first; publish.Client < first+3; publish.Client++ {
		s.Before = append(s.Before, Step{Op: Consume, Client: publish.Client, Queue: queue, Settlements: []Settlement{Ack}}, publish)
		whilePaused = append(whilePaused, publish, Step{Op: Get, Client: publish.Client, Queue: queue, Settlements: []Settlement{Ack}})
	}
	for i := range whilePaused {
		whilePaused[i].Async = true // a client of the faulty node must not delay the others
	}
	whilePaused[0].PauseMs = 500 // the pause may take longer than the next step waits
	if g.chance(0.3) {
		whilePaused = slices.Insert(whilePaused, g.rnd.IntN(len(whilePaused)), Step{Op: MoveQueue, Client: client(), Queue: queue})
	}
	pause := Step{Op: PauseQueue, Client: client(), PauseMs: 10, Queue: queue}
	if pauseFirst {
		s.Before = append(s.Before, pause)
	} else {
		s.After = []Step{pause}
	}
	s.After = slices.Concat(s.After, whilePaused, []Step{{Op: ResumeQueue, Client: client(), PauseMs: pick(g, 100, 1500), Queue: queue}})
	return s
}

// RateLimitedQueue adds a program, and returns steps in which consumers on every node begin to take a backlog
// from a queue with a rate limit, after it has been idle.
func (w *Workload) RateLimitedQueue() LeaderScenario {
	const queue = "limited"
	g := w.programs[0]
	program, first := w.newProgram()
	rate := g.sampleArgument("x-max-delivery-rate").(int)
	setUp := []Step{{Op: DeclareQueue, Client: first, Queue: queue, Args: Table{"x-max-delivery-rate": rate}}}
	if g.chance(0.4) {
		setUp[0].Args = nil
		setUp = append(setUp, Step{Op: pick(g, SetPolicy, SetOperatorPolicy), Client: first, Name: queue, Pattern: "^" + queue, Args: Table{"max-delivery-rate": rate}})
	}
	s := LeaderScenario{Program: program, Queue: queue, Before: append(setUp, Step{Op: Publish, Client: first, Key: queue, Count: 2 * rate, Message: Message{Bytes: 16}})}
	for client := first; client < first+3; client++ {
		s.Before = append(s.Before, Step{Op: Consume, Client: client, Queue: queue, Settlements: []Settlement{Ack}})
	}
	s.Before[len(setUp)+1].PauseMs = 1000
	s.After = []Step{{Op: pick(g, Get, Get, MoveQueue), Client: first, Queue: queue, Settlements: []Settlement{Ack}}}
	return s
}
