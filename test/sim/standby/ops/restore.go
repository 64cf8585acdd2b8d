package ops

// addRestore adds a snapshot of one side under traffic, and its restore. The roles may change in between.
func (g *generator) addRestore() {
	side := pick(g, g.primary, g.primary, 1-g.primary)
	g.addSteadyClients()
	g.addOn(side, Step{Op: Snapshot, DueMs: g.rnd.IntN(700), GapMs: pick(g, 0, 3, 40, 400, 400, 900)})
	if g.chance(0.25) {
		g.addRoleChange()
	} else if g.chance(0.8) {
		g.add(Step{Op: Follow})
	}
	g.addClients(3 + g.rnd.IntN(8))
	for range pick(g, 1, 1, 1, 1, 2) {
		g.addOn(side, g.restore(side))
		g.steps[len(g.steps)-1].PauseMs = pick(g, 0, 700, 1500)
		g.steps[len(g.steps)-1].Async = false // the next clients are meant for the restored cluster
		g.addClients(3 + g.rnd.IntN(8))
	}
}

func (g *generator) restore(side int) Step {
	s := Step{Op: Restore, Count: pick(g, 0, 0, 0, 1, 2), Promotes: g.chance(0.5), LastsMs: pick(g, 0, 0, 2000), GapMs: pick(g, 0, 700)}
	s.Running = s.Count > 0 && g.chance(0.5)
	if !s.Running {
		s.LateMs = pick(g, 0, 0, 0, 0, 1000, 5000)
	}
	s.InHandover = side != g.primary && g.chance(0.25)
	if s.Promotes && !s.InHandover {
		g.primary = 1 - g.primary
	}
	return s
}

// addSteadyClients keeps messages passing through a queue, and on to others, while the disks are copied.
func (g *generator) addSteadyClients() {
	queue := pick(g, pick(g, g.Queues...), pick(g, Limited, Limited, Atomic, Plain))
	g.require(queue)
	publisher, consumer := g.publisher(queue), g.consumer(queue)
	publisher.Count, publisher.GapMs, publisher.Bytes = 25, pick(g, 30, 100), 10
	consumer.Count, consumer.GapMs, consumer.LastsMs = 25, pick(g, 30, 120), 2500
	if consumer.Queue == queue && queue != Session && consumer.Settlement == Ack {
		consumer.Settlement = Reject
	}
	for _, s := range []Step{publisher, consumer} {
		g.add(s)
		g.steps[len(g.steps)-1].Async = true
	}
	if queue != Stream && queue != Session && g.chance(0.3) {
		g.add(Step{Op: MoveQueue, Queue: pick(g, queue, Dead), DueMs: g.rnd.IntN(1500)})
	}
}
