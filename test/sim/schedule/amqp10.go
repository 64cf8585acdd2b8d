package schedule

import (
	"slices"
	"time"

	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// amqp10Stream selects the random numbers for AMQP 1.0.
const amqp10Stream = 100

// WithAMQP10 returns the queue schedule of a seed, with AMQP 1.0 clients in place of most of its publishers and
// consumers. It sometimes ends with a fault at the leader of a queue whose consumers have credit.
func WithAMQP10(seed uint64) *Schedule {
	g := (&generator{Schedule: Generate(seed, Queue)}).withStream(amqp10Stream)
	g.convertToAMQP10()
	return g.Schedule
}

func (g *generator) convertToAMQP10() {
	converter := queueops.NewAMQP10Converter(g.rnd, g.Clients)
	var steps []Step
	for _, step := range g.Steps {
		if s, ok := step.(*queueops.Step); ok {
			steps = append(steps, toSteps(converter.Convert(*s))...)
		} else {
			steps = append(steps, step)
		}
	}
	if nodes := g.Clusters[0].Nodes; nodes > 1 && g.chance(0.25) {
		scenario := converter.CreditedQueue()
		f := fault.Draw(g.rnd, pick(g, fault.Kill, fault.Kill, fault.Restart, fault.Drain, fault.PowerOff), nodes)
		f.Lasts = min(f.Lasts, 2*time.Second)
		step := &Fault{Op: Inject, PauseMs: 400, Async: true, Fault: f, AtLeaderOf: scenario.Queue, Program: scenario.Program}
		steps = slices.Concat(steps, toSteps(scenario.Before), []Step{step}, toSteps(scenario.After))
	}
	g.Clients, g.Steps = converter.Clients, steps
}
