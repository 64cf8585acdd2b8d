package ops

import "slices"

// newProgram adds a program with a client on each of three nodes. It returns the program's number and its
// first client. No step or feature of another program can then excuse what these clients observe.
func (w *Workload) newProgram() (program, first int) {
	for _, c := range w.Clients {
		program = max(program, c.VHost+1)
	}
	first = len(w.Clients)
	for node := range 3 {
		w.Clients = append(w.Clients, Client{Node: node, VHost: program})
	}
	return program, first
}

// expiringQueue returns steps that declare a queue, and a step that publishes messages which expire in it after
// ttlMs. The TTL is that of the messages, of the queue or of a policy.
func (g *generator) expiringQueue(client int, queue string, ttlMs int, args Table) (setUp []Step, publish Step) {
	setUp = []Step{{Op: DeclareQueue, Client: client, Queue: queue, Args: args}}
	publish = Step{Op: Publish, Client: client, Key: queue, Count: 1, Message: Message{Bytes: 16}}
	switch g.rnd.IntN(3) {
	case 0:
		publish.Message.TTLMs = ttlMs
	case 1:
		args["x-message-ttl"] = ttlMs
	default:
		setUp = append(setUp, Step{Op: SetPolicy, Client: client, Name: queue, Pattern: "^" + queue + "$", Args: Table{"message-ttl": ttlMs}})
	}
	if g.chance(0.25) {
		args["x-max-priority"], publish.Message.Priority = 5, pick(g, 0, 2)
	}
	return setUp, publish
}

// ReadsAroundExpiry adds a program, and returns steps that read a queue shortly before its messages expire, and
// shortly afterwards.
func (w *Workload) ReadsAroundExpiry() []Step {
	const queue = "expiring"
	g := w.programs[0]
	_, first := w.newProgram()
	ttlMs := pick(g, 200, 500, 1000)
	marginMs := pick(g, 30, ttlMs/5)
	setUp, publish := g.expiringQueue(first, queue, ttlMs, Table{})
	publish.Count = 3
	get := func(pauseMs int) Step {
		return Step{Op: Get, Client: first + g.rnd.IntN(3), PauseMs: pauseMs, Queue: queue, Count: 1, Settlements: []Settlement{pick(g, Ack, Requeue)}}
	}
	return slices.Concat(setUp, []Step{publish, get(ttlMs - marginMs), get(marginMs + 5)})
}
