package ops

import "fmt"

// addBulkOperation occasionally adds a large import, or a listing of several pages, to the workload. Both are rare
// because each takes longer to simulate than a whole program.
func (g *generator) addBulkOperation(w *Workload) {
	switch n := g.rnd.IntN(100); {
	case n < 4:
		g.insertSteps(w, g.largeImport()...)
	case n < 6:
		g.insertSteps(w, Step{Op: List, Client: g.clients[0], Async: true})
	}
}

// largeImport imports enough queues that their declarations share log entries. Another client may
// interfere, and the operator may repeat the import. A message to all queues then checks the bindings.
func (g *generator) largeImport() []Step {
	importStep := Step{Op: Import, Client: g.clients[0], Exchange: "imported", Count: 36 + g.rnd.IntN(10)}
	steps := []Step{importStep}
	steps[0].Async = true
	if g.chance(0.7) {
		racingStep := pick(g, importStep.Declarations()[1:1+importStep.Count]...)
		racingStep.Op, racingStep.Client = pick(g, DeclareQueue, DeleteQueue), g.clients[1]
		racingStep.Async, racingStep.PauseMs = true, g.rnd.IntN(10)
		steps = append(steps, racingStep)
	}
	if g.chance(0.5) {
		importStep.PauseMs = pick(g, 0, 500, 2000)
		steps = append(steps, importStep)
	}
	return append(steps, Step{Op: Publish, Client: importStep.Client, Exchange: importStep.Exchange, Count: 1, Message: Message{Bytes: 16}})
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
