package ops

import (
	"math/rand/v2"
	"slices"
)

// Actions that only AMQP 1.0 clients have. Both act on the client's oldest consumer that is not stopped.
const (
	Detach Op = "link.detach" // requeues the consumer's unsettled deliveries
	Drain  Op = "link.drain"  // afterwards the consumer gets new credit, unless the step has Stop
)

// The ways in which an AMQP 1.0 client publishes.
const (
	Relay   = "relay"   // on one link without a target
	Targets = "targets" // on one link for each address
)

// ExistsInAMQP10 reports whether an AMQP 1.0 client can perform the step. Qos sets how many unsettled deliveries
// the credit of later consumers permits.
func (s Step) ExistsInAMQP10() bool {
	switch s.Op {
	case Publish:
		return s.Message.BCC == "" && s.Key != ReplyQueue && s.Exchange+s.Key != ""
	case Consume:
		_, prioritized := s.Args["x-priority"]
		return s.Queue != ReplyQueue && !s.Exclusive && (len(s.Args) == 0 || len(s.Args) == 1 && prioritized)
	case Qos:
		return !s.Global
	}
	return slices.Contains([]Op{Settle, Detach, Drain, Commit, Rollback, CloseConnection, Crash, StopReading, Login}, s.Op)
}

// AMQP10Converter pairs AMQP 0-9-1 clients with AMQP 1.0 clients, which take over their publishes and consumers.
type AMQP10Converter struct {
	// Clients are the original clients, followed by the new ones.
	Clients []Client

	g     *generator
	pairs map[int]int // the AMQP 1.0 client of an original one
}

// NewAMQP10Converter pairs a random subset of the clients.
func NewAMQP10Converter(rnd *rand.Rand, clients []Client) *AMQP10Converter {
	c := &AMQP10Converter{Clients: slices.Clone(clients), g: &generator{rnd: rnd}, pairs: map[int]int{}}
	for i, client := range clients {
		if client.STOMP == "" && c.g.chance(0.7) {
			client.AMQP10 = pick(c.g, Relay, Targets)
			client.Annotates = !client.Transactional && i%3 != 0
			c.pairs[i], c.Clients = len(c.Clients), append(c.Clients, client)
		}
	}
	return c
}

// Convert returns the steps that replace a step. One that acts on the state of a connection goes to both
// clients of a pair.
func (c *AMQP10Converter) Convert(s Step) []Step {
	client, paired := c.pairs[s.Client]
	if !paired {
		return []Step{s}
	}
	steps := c.translate(s, c.Clients[client].Transactional)
	if !steps[0].ExistsInAMQP10() {
		return []Step{s}
	}
	for i := range steps {
		steps[i].Client, steps[i].AfterChange = client, s.AfterChange
	}
	if s.Op == Publish || s.Op == Consume || s.Op == Get || s.Op == Login {
		return steps
	}
	s.Async, steps[0].PauseMs = true, 0
	return append([]Step{s}, steps...)
}

// translate returns the nearest equivalent of a step, and draws the options that only AMQP 1.0 has.
func (c *AMQP10Converter) translate(s Step, transactional bool) []Step {
	g := c.g
	drain := Step{Op: Drain, Async: s.Async, PauseMs: pick(g, 0, 0, 5, 50)}
	switch {
	case s.Op == Consume:
		s.Second = !s.NoAck && !transactional && g.chance(0.4)
		if g.chance(0.3) {
			return []Step{s, drain}
		}
	case s.Op == Get && (transactional || g.chance(0.3)): // this is how a JMS client polls
		qos := Step{Op: Qos, Async: s.Async, PauseMs: s.PauseMs, Count: max(s.Count, 1)}
		s.Op, s.Count, s.PauseMs, drain.Stop = Consume, 0, 0, true
		if s.ExistsInAMQP10() {
			return []Step{qos, s, drain}
		}
	case s.Op == Cancel && (transactional || g.chance(0.2)): // a detach would requeue what the transaction has to settle
		s.Op, s.Stop = Drain, true
	case s.Op == Cancel:
		s.Op = Detach
	case s.Op == CloseChannel:
		s.Op = CloseConnection
	case s.Op == Recover:
		s.Op = Drain
	}
	return []Step{s}
}

// CreditedQueue adds a program, and returns steps in which consumers on every node have unused credit when
// their queue's leader fails. The messages that follow must use up exactly that credit.
func (c *AMQP10Converter) CreditedQueue() LeaderScenario {
	const queue, nodes = "credited", 3
	g, w := c.g, Workload{Clients: c.Clients}
	program, first := w.newProgram()
	s := LeaderScenario{Program: program, Queue: queue, Before: []Step{{Op: DeclareQueue, Client: first + g.rnd.IntN(nodes), Queue: queue}}}
	for node := range nodes {
		client := len(w.Clients)
		w.Clients = append(w.Clients, Client{Node: node, VHost: program, AMQP10: pick(g, Relay, Targets)})
		publish := Step{Op: Publish, Client: client, Key: queue, Count: 1, Message: Message{Bytes: 16}}
		s.Before = append(s.Before,
			Step{Op: Qos, Client: client, Count: pick(g, 2, 3, 5)},
			Step{Op: Consume, Client: client, Queue: queue, Second: g.chance(0.5), Settlements: []Settlement{Hold}}, publish)
		switch during := (Step{Op: Settle, Client: client, Async: true, PauseMs: pick(g, 0, 5, 300), Settlements: []Settlement{Ack}}); g.rnd.IntN(4) {
		case 0:
			s.After = append(s.After, during)
		case 1:
			s.After = append(s.After, Step{Op: Drain, Client: client, Async: true, PauseMs: during.PauseMs})
		}
		publish.Async, publish.Count = true, 8
		s.After = append(s.After, publish)
	}
	if g.chance(0.4) { // without publishes, only the new leader's answer can end a drain
		s.After = nil
		for i := range 4 * nodes {
			s.After = append(s.After, Step{Op: Drain, Client: len(w.Clients) - 1 - i%nodes, Async: true, PauseMs: 8})
		}
	}
	// A settlement renews credit, so the final drain must not begin until the model can require the deliveries.
	s.After = append(s.After, Step{Op: Qos, Client: first, PauseMs: 11_000})
	c.Clients = w.Clients
	return s
}
