package ops

import "slices"

// extension adds steps to one program. The added steps cause no delay, so the existing steps keep their
// timing.
type extension struct {
	generator
	*Workload
	program int
}

// extend may add STOMP readers, offset resets, a super stream, clients that run during a restore, and undone deletions.
func (g generator) extend(w *Workload, program int) {
	e := extension{g, w, program}
	for range pick(g, 0, 1, 2) {
		e.insert(e.randomIndex(), e.stompReader())
	}
	if g.chance(0.4) {
		e.addReset()
	}
	if !e.hasStep(Redeclare) && g.chance(0.4) {
		e.addSuperStream()
	}
	if e.hasStep(Backup) || g.chance(0.3) {
		e.addRestoreClients()
	}
	for range pick(g, 0, 0, 0, 1, 2) {
		e.insert(e.randomIndex(), Step{Op: Undelete, Route: pick(g, Native, Direct)})
	}
}

func (e extension) hasStep(op Op) bool {
	return slices.ContainsFunc(e.Steps, func(s Step) bool { return s.Op == op && s.Program == e.program })
}

func (e extension) randomIndex() int { return e.rnd.IntN(len(e.Steps) + 1) }

func (e extension) insert(at int, steps ...Step) {
	for i := range steps {
		steps[i].Program, steps[i].Node, steps[i].Async = e.program, e.rnd.IntN(5), true
	}
	e.Steps = slices.Insert(e.Steps, at, steps...)
}

func (e extension) stompReader() Step {
	s := Step{Op: Read, Start: Active}
	for s.Start == Active {
		s = Step{Op: Read}
		e.fillRead(&s)
	}
	s.Route = STOMP
	if s.Start == Tracked {
		s.Name = STOMPTagPrefix + s.Name
	}
	return s
}

// addReset adds steps that reset an offset stored by a client, and then use the offset.
func (e extension) addReset() {
	const name = "rewound"
	tracked := Step{Op: Read, Route: Direct, Start: Tracked, Name: name, Credit: 10, LastsMs: 200}
	if e.chance(0.6) {
		e.insert(e.randomIndex(), tracked, Step{Op: ResetOffset, Start: Tracked, Name: name}, tracked)
		return
	}
	at := e.randomIndex()
	e.insert(at, Step{Op: ResetOffset, Name: "offset-a"})
	e.insert(e.rnd.IntN(at+1), Step{Op: StoreOffset, Name: "offset-a"})
}

// addSuperStream makes the stream a partition of a super stream. The partition's active consumer changes as
// other consumers join and leave.
func (e extension) addSuperStream() {
	e.Programs[e.program].Partition = pick(e.generator, 1, 1, 2)
	for range pick(e.generator, 2, 3, 4) {
		e.insert(e.randomIndex(), Step{
			Op: Read, Route: Native, Start: Active, Name: "partitioned", Super: true,
			Credit: pick(e.generator, 1, 10), LastsMs: pick(e.generator, 1000, 2000, 5000),
		})
	}
}

// addRestoreClients adds clients that stop before a backup, and reconnect during its restore.
func (e extension) addRestoreClients() {
	consumer := Step{Op: Read, Route: Direct, Start: Tracked, Name: "returning", Credit: 10, Count: pick(e.generator, 1, 2, 10), LastsMs: 100}
	publisher := Step{Op: Publish, Route: Native, Name: "returning-publisher", Count: 20, Batch: 1, GapMs: 1, Bytes: 20}
	e.insert(e.rnd.IntN(len(e.Steps)/3+1), publisher, consumer)
	if !e.hasStep(Backup) {
		e.insert(len(e.Steps), Step{Op: Backup})
	}
	consumer.Count, consumer.LastsMs, consumer.OrNext, publisher.Count = 0, 0, true, 3
	restoreClients := []Step{consumer, {Op: Read, Route: pick(e.generator, Native, Direct, STOMP), Start: First, Credit: 10}}
	if e.chance(0.4) {
		restoreClients = append(restoreClients, publisher)
	}
	for _, s := range restoreClients {
		s.Program, s.Node, s.RestoredPercent = e.program, e.rnd.IntN(5), pick(e.generator, 1, 1, 30, 60, 90)
		s.Async = s.Op == Read && e.chance(0.5)
		if s.Async {
			s.PauseMs = e.rnd.IntN(12)
		}
		e.DuringRestore = append(e.DuringRestore, s)
	}
}
