package ops

import (
	"cmp"
	"slices"
)

// subscriptionQueue is the queue of a program's durable subscriptions.
const subscriptionQueue = "subscription"

// SubscribesToExchange reports whether the step is a durable STOMP subscription. It declares Queue,
// and binds it to Exchange with Key.
func (s Step) SubscribesToExchange() bool { return s.Op == Consume && s.Exchange != "" }

// ExistsInSTOMP reports whether a STOMP client can perform the step. Qos sets the prefetch count of
// later subscriptions.
func (s Step) ExistsInSTOMP() bool {
	switch s.Op {
	case Publish: // STOMP headers are strings, and STOMP returns no messages
		return s.Message.CC == "" && s.Message.BCC == "" && !s.Message.NoHistory && !s.Message.Mandatory
	case Consume, Qos, Settle:
		return s.Queue != ReplyQueue && !s.Exclusive && !s.Global && !slices.Contains(s.Settlements, Fail)
	}
	return slices.Contains([]Op{Cancel, Commit, Rollback, CloseConnection, Crash, StopReading, Login}, s.Op)
}

// addSTOMP randomly pairs some of the program's AMQP clients with a STOMP client, which takes over their
// publishes and consumers.
func (g *generator) addSTOMP(w *Workload) {
	if !g.chance(0.4) {
		return
	}
	deadLetterQueues := g.deadLetterQueues(slices.Concat(w.SetUp, w.Steps))
	for _, client := range g.clients {
		if g.chance(0.6) {
			g.splitClient(w, client, deadLetterQueues)
			g.insertSteps(w, g.stompWorkerSteps(w, deadLetterQueues)...)
		}
	}
}

// stompWorkerSteps returns steps for the newest client. It consumes a backlog and settles part of it, which checks
// that a settlement covers the right messages.
func (g *generator) stompWorkerSteps(w *Workload, deadLetterQueues map[string]bool) []Step {
	queue, client := pick(g, g.queues...), len(w.Clients)-1
	if deadLetterQueues[queue] {
		return nil
	}
	steps := []Step{
		{Op: Publish, Key: queue, Count: pick(g, 4, 8), Message: Message{Bytes: 16}}, {Op: Commit},
		{Op: Consume, Queue: queue, Settlements: pick(g, []Settlement{Hold}, []Settlement{Hold, g.randomSettlement(), Hold})},
		{Op: Settle, PauseMs: pick(g, 2, 20), Count: pick(g, 1, 2), Settlements: []Settlement{g.randomSettlement()}}, {Op: Commit},
		{Op: pick(g, Cancel, CloseConnection, CloseConnection, Crash), PauseMs: pick(g, 0, 20)},
	}
	for i := range steps {
		steps[i] = g.toSTOMP(steps[i], w.Clients[client], deadLetterQueues)
		steps[i].Client = client
	}
	return steps
}

// splitClient adds a STOMP client, and moves the steps of an AMQP client to it where possible. A step that
// acts on connection state is given to both clients if an earlier step may have created such state in the
// AMQP client.
func (g *generator) splitClient(w *Workload, client int, deadLetterQueues map[string]bool) {
	stompClient := w.Clients[client]
	stompClient.STOMP = pick(g, "1.2", "1.2", "1.1")
	w.Clients = append(w.Clients, stompClient)
	var steps []Step
	amqpHasState := false
	for _, step := range w.Steps {
		if step.Client != client {
			steps = append(steps, step)
			continue
		}
		stompStep := g.toSTOMP(step, stompClient, deadLetterQueues)
		stompStep.Client = len(w.Clients) - 1
		switch {
		case !stompStep.ExistsInSTOMP() || step.Op == Consume && deadLetterQueues[stompStep.Queue]:
			amqpHasState = amqpHasState || step.Op == Get || step.Op == Consume || step.Op == Publish
			steps = append(steps, step)
		case step.Op == Qos || amqpHasState && step.Op != Publish && step.Op != Consume && step.Op != Login:
			step.Async, stompStep.PauseMs = true, 0
			steps = append(steps, step, stompStep)
		default:
			steps = append(steps, stompStep)
		}
	}
	w.Steps = steps
}

// toSTOMP converts a step for a STOMP client. It approximates the options that STOMP lacks, and draws the
// options that only STOMP has.
func (g *generator) toSTOMP(s Step, c Client, deadLetterQueues map[string]bool) Step {
	s.Global, s.Message.Mandatory, s.Settlements = false, false, slices.Clone(s.Settlements)
	for i := range s.Settlements {
		if s.Settlements[i] == Fail {
			s.Settlements[i] = Requeue
		}
	}
	switch s.Op {
	case CloseChannel:
		s.Op = CloseConnection
	case Publish:
		s.Message.NoReceipt = !c.Transactional && g.chance(0.1)
	case Consume:
		s.Cumulative = !s.NoAck && g.chance(0.5)
		if len(g.bindings) == 0 || s.Queue == ReplyQueue || deadLetterQueues[subscriptionQueue] || !g.chance(0.25) {
			break
		}
		if b := pick(g, g.bindings...); b.Args == nil {
			s.Queue, s.Exchange, s.Key = subscriptionQueue, b.Exchange, b.Key
		}
	}
	return s
}

// deadLetterQueues returns the program's queues that may receive dead letters. Only AMQP clients consume from
// them, because the model identifies a dead letter by its x-death header, which STOMP frames lack.
func (g *generator) deadLetterQueues(steps []Step) map[string]bool {
	targets, boundQueues := map[string]bool{}, []string{subscriptionQueue}
	for _, b := range g.bindings {
		boundQueues = append(boundQueues, b.ToQueue)
	}
	addRoute := func(exchange, key string) {
		queues := []string{key}
		if exchange != "" {
			queues = boundQueues
		} else if key == "" {
			queues = append([]string{subscriptionQueue}, g.queues...)
		}
		for _, q := range queues {
			targets[q] = true
		}
	}
	steps = slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return !slices.Contains(g.clients, s.Client) })
	for _, s := range steps {
		if exchange, ok := cmp.Or(s.Args["x-dead-letter-exchange"], s.Args["dead-letter-exchange"]).(string); ok {
			key, _ := cmp.Or(s.Args["x-dead-letter-routing-key"], s.Args["dead-letter-routing-key"]).(string)
			addRoute(exchange, key)
		}
	}
	for _, s := range steps {
		if s.Op == MoveMessages && !s.Discard && len(targets) > 0 {
			addRoute(s.ToExchange, s.ToQueue)
		}
	}
	retries := len(targets) > 0 && slices.ContainsFunc(steps, func(s Step) bool { return s.ToOrigin })
	for _, s := range steps {
		if retries && s.Op == DeclareQueue { // g.queues lacks those that a script declares
			targets[s.Queue] = true
		}
	}
	return targets
}
