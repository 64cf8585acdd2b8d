package ops

import "fmt"

// addBulk occasionally adds a large import, or a listing of several pages, to the workload. Both are rare
// because each takes longer to simulate than a whole program.
func (g *generator) addBulk(w *Workload) {
	switch n := g.rnd.IntN(100); {
	case n < 4:
		g.insert(w, g.largeImport()...)
	case n < 6:
		g.insert(w, Step{Op: List, Client: g.clients[0], Async: true})
	}
}

// largeImport imports enough queues that their declarations share log entries. Another client may
// interfere, and the operator may repeat the import. A message to all queues then checks the bindings.
func (g *generator) largeImport() []Step {
	load := Step{Op: Import, Client: g.clients[0], Exchange: "imported", Count: 36 + g.rnd.IntN(10)}
	steps := []Step{load}
	steps[0].Async = true
	if g.chance(0.7) {
		rival := pick(g, load.Declarations()[1:1+load.Count]...)
		rival.Op, rival.Client = pick(g, DeclareQueue, DeleteQueue), g.clients[1]
		rival.Async, rival.PauseMs = true, g.rnd.IntN(10)
		steps = append(steps, rival)
	}
	if g.chance(0.5) {
		load.PauseMs = pick(g, 0, 500, 2000)
		steps = append(steps, load)
	}
	return append(steps, Step{Op: Publish, Client: load.Client, Exchange: load.Exchange, Count: 1, Message: Message{Bytes: 16}})
}

// Declarations returns the steps that an Import stands for: the exchange, the queues, and then the bindings.
func (s Step) Declarations() []Step {
	objects := []Step{{Op: DeclareExchange, Exchange: s.Exchange, Type: "fanout"}}
	var bindings []Step
	for i := range s.Count {
		queue := fmt.Sprint(s.Exchange, ".", i)
		objects = append(objects, Step{Op: DeclareQueue, Queue: queue})
		bindings = append(bindings, Step{Op: Bind, Exchange: s.Exchange, ToQueue: queue})
	}
	return append(objects, bindings...)
}
