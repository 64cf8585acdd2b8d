package ops

import "slices"

// addTail randomly adds a step that polls a live tail of a queue or an exchange.
func (g *generator) addTail(w *Workload) {
	if !g.chance(0.3) {
		return
	}
	tail := Step{Op: Tail, Client: pick(g, g.clients...), Async: true, Count: pick(g, 5, 20), Queue: pick(g, g.queues...)}
	if len(g.exchanges) > 0 && g.chance(0.4) {
		tail.Queue, tail.Exchange, tail.Key = "", pick(g, g.exchanges...), pick(g, "", "#", g.randomKey())
	}
	at := 1 + min(g.rnd.IntN(len(w.Steps)), g.rnd.IntN(len(w.Steps))) // favors early positions, so that publishes follow
	w.Steps = slices.Insert(w.Steps, at, tail)
}
