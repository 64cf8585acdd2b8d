package ops

import (
	"fmt"
	"math/rand/v2"
)

// Subscribers adds a program, and returns steps in which clients declare, bind, read and delete server-named queues,
// while clients of other nodes publish as soon as each change is answered. The first subscriber's queue exists
// after before. A fault may begin then, while the broker has that queue only in memory.
func (w *Workload) Subscribers(rnd *rand.Rand) (before, after []Step) {
	const exchange = "events"
	g := &generator{rnd: rnd}
	_, first := w.newProgram()
	declareExchange := Step{Op: DeclareExchange, Client: first, Exchange: exchange, Type: pick(g, "fanout", "direct", "topic"), AutoDelete: g.chance(0.1)}
	steps := []Step{declareExchange}
	for i := range 2 + g.rnd.IntN(3) {
		queue, owner := fmt.Sprint("subscriber", i), g.rnd.IntN(3)
		add := func(node int, s Step) {
			s.Client = first + node%3
			steps = append(steps, s)
		}
		other := func() int { return owner + 1 + g.rnd.IntN(2) }
		publish := func(exchange, key string) {
			for _, node := range []int{owner + 1, owner + 2} {
				add(node, Step{Op: Publish, Exchange: exchange, Key: key, Count: 1, Async: g.chance(0.5), Message: Message{Bytes: 16, Mandatory: g.chance(0.5)}})
			}
		}
		bind := Step{Op: Bind, Exchange: exchange, ToQueue: queue, Key: "a"}

		add(owner, Step{Op: DeclareQueue, PauseMs: pick(g, 0, 0, 300), Queue: queue, Exclusive: true, ServerNamed: true})
		publish("", queue)
		if i == 0 {
			before, steps = steps, nil
		}
		add(owner, bind)
		publish(exchange, "a")
		switch g.rnd.IntN(8) {
		case 0:
			bind.Op = Unbind
			add(owner, bind)
		case 1, 2:
			add(other(), Step{Op: DeleteExchange, Exchange: exchange, IfUnused: g.chance(0.5)})
			add(other(), declareExchange)
		case 3:
			add(other(), Step{Op: ForceDeleteQueue, Queue: queue})
		}
		publish(exchange, "a")
		add(owner, Step{Op: Get, PauseMs: pick(g, 0, 20, 1200), Queue: queue, Count: 8, Settlements: []Settlement{Ack}})
		if g.chance(0.5) {
			add(owner, pick(g, Step{Op: DeleteQueue, Queue: queue}, Step{Op: DeleteQueue, Queue: queue}, Step{Op: CloseConnection}))
			publish(exchange, "a")
		}
	}
	return before, steps
}
