package ops

import "slices"

// Failover adds a program, and returns steps that leave work for the next leader of its queues. No step follows the
// fault, because a publish or a new consumer would make up for what that leader has failed to take over.
// The fault must begin pauseMs after the last step.
func (w *Workload) Failover() (s LeaderScenario, pauseMs int) {
	const idle, lasting, held, source, exchange = "idle", "lasting", "held", "source", "dead"
	const deadLetters, deadLetterTTLMs = 12, 100
	g := w.programs[0]
	program, first := w.newProgram()
	deadLettering := func() Table {
		return Table{"x-dead-letter-exchange": exchange, "x-dead-letter-strategy": g.sampleArgument("x-dead-letter-strategy")}
	}

	// With two destinations, one is usually in another group than the source.
	steps := []Step{{Op: DeclareExchange, Client: first, Exchange: exchange, Type: "fanout"}}
	for _, queue := range []string{"dead.0", "dead.1"} {
		steps = append(steps, Step{Op: DeclareQueue, Client: first, Queue: queue}, Step{Op: Bind, Client: first, Exchange: exchange, ToQueue: queue})
	}

	// Consumers have reached their prefetch limits, and more messages are ready.
	steps = append(steps, Step{Op: DeclareQueue, Client: first, Queue: held}, Step{Op: Publish, Client: first, Key: held, Count: 8, Message: Message{Bytes: 16}})
	for client := first; client < first+3; client++ {
		steps = append(steps, Step{Op: Qos, Client: client, Count: pick(g, 1, 2)}, Step{Op: Consume, Client: client, Queue: held, Settlements: []Settlement{Hold}})
	}

	// One message must expire during or after the failover, and one must outlast it.
	idleSetUp, idlePublish := g.expiringQueue(first, idle, pick(g, 400, 1500, 2500), pick(g, Table{}, deadLettering()))
	lastingSetUp, lastingPublish := g.expiringQueue(first, lasting, pick(g, 8000, 60_000), Table{})
	sourceSetUp, sourcePublish := g.expiringQueue(first, source, deadLetterTTLMs, deadLettering())
	steps = slices.Concat(steps, idleSetUp, lastingSetUp, sourceSetUp, []Step{idlePublish, lastingPublish})

	// These messages expire one by one around the fault, so each dead letter is at another stage of its handover.
	sourcePublish.Async, sourcePublish.PauseMs = true, 2
	steps = append(steps, slices.Repeat([]Step{sourcePublish}, deadLetters)...)
	return LeaderScenario{Program: program, Queue: pick(g, idle, held, source), Before: steps}, deadLetterTTLMs - deadLetters*sourcePublish.PauseMs/2
}
