package ops

import "slices"

// LeaderScenario is a sequence of steps that needs a fault at the leader of its queue between Before and After.
// Independent steps and faults rarely meet in this way.
type LeaderScenario struct {
	Program       int
	Queue         string
	Before, After []Step
}

// IsolatedLeader returns steps in which a consumer on the leader's node slowly works through a backlog, while
// another consumer waits for a new leader. The isolated leader must stop delivering before that one starts.
func (w *Workload) IsolatedLeader() LeaderScenario {
	const queue = "isolated"
	g := pick(w.programs[0], w.programs...)
	local, remote := g.clients[0], g.clients[1]
	s := LeaderScenario{Program: w.Clients[local].VHost, Queue: queue, Before: []Step{
		{Op: DeclareQueue, Client: local, Queue: queue, Args: Table{"x-queue-leader-locator": "client-local"}},
		{Op: Publish, Client: local, Key: queue, Count: 16, Message: Message{Bytes: 16}},
		{Op: Qos, Client: local, Count: 1},
		{Op: Consume, Client: local, Queue: queue, Settlements: []Settlement{Hold}},
	}}
	settle := Step{Op: Settle, Client: local, PauseMs: 100, Settlements: []Settlement{Ack}}
	s.After = append([]Step{{Op: Consume, Client: remote, PauseMs: 10, Async: true, Queue: queue, Settlements: []Settlement{Ack}}}, slices.Repeat([]Step{settle}, 10)...)
	s.After[1].PauseMs = 1200
	return s
}

// LaggingLeader returns steps that clear a length limit and then exceed it. A leader that has not learned of
// the change must drop nothing. ok is false if no program may lose messages.
func (w *Workload) LaggingLeader() (s LeaderScenario, ok bool) {
	const queue = "lagging"
	at := slices.IndexFunc(w.programs, func(g *generator) bool { return !g.lossless })
	if at < 0 {
		return s, false
	}
	first, second := w.programs[at].clients[0], w.programs[at].clients[1]
	publish := Step{Op: Publish, Client: first, Key: queue, Count: 1, Message: Message{Bytes: 16}}
	s = LeaderScenario{Program: at, Queue: queue, Before: []Step{
		{Op: DeclareQueue, Client: first, Queue: queue},
		{Op: SetPolicy, Client: first, Name: queue, Pattern: "^" + queue, Args: Table{"max-length": 1}},
		publish,
	}}
	publish.Client, publish.Count = second, 5
	s.After = []Step{{Op: ClearPolicy, Client: second, PauseMs: 10, Name: queue}, publish, {Op: Commit, Client: second}}
	return s, true
}
