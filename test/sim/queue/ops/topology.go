package ops

import (
	"fmt"
	"slices"
)

// setUp names the queues and exchanges, and returns the steps that create them.
func (g *generator) setUp() (steps []Step) {
	for i := range pick(g, 1, 1, 2, 2, 3) {
		g.queues = append(g.queues, fmt.Sprint("q", i))
	}
	if g.enabled[deadLetters] || g.enabled[messageMoves] {
		g.queues = append(g.queues, fmt.Sprint("q", len(g.queues)))
	}
	if len(g.exchangeTypes()) > 0 {
		for i := range pick(g, 1, 1, 2, 2, 3) {
			g.exchanges = append(g.exchanges, fmt.Sprint("x", i))
		}
	}
	for _, x := range g.exchanges {
		g.declarations[x] = []Step{g.randomExchange(x)}
	}
	for _, q := range g.queues {
		g.declarations[q] = g.queueVariants(q)
	}
	for _, x := range g.exchanges {
		for range 1 + g.rnd.IntN(4) {
			g.bindings = append(g.bindings, g.randomBinding(x))
		}
	}
	if g.enabled[accessControl] {
		steps = []Step{{Op: AddUser, Password: "first"}, {Op: SetUserTags, Tag: "administrator"}, {Op: SetPermissions, Pattern: ".*"}}
	}
	steps = append(steps, g.topologySteps()...)
	if g.drawFeature(policies, 0.6) {
		steps = append(steps, g.randomPolicy())
	}
	for i := range steps {
		steps[i].Client = g.clients[0]
	}
	return steps
}

// topologySteps returns the steps that declare and bind all queues and exchanges.
func (g *generator) topologySteps() (steps []Step) {
	for _, name := range slices.Concat(g.exchanges, g.queues) {
		steps = append(steps, g.declarations[name][0])
	}
	return append(steps, g.bindings...)
}

// redeclare declares one queue or exchange, and its bindings.
func (g *generator) redeclare(name string) []Step {
	steps := []Step{pick(g, g.declarations[name]...)}
	for _, b := range g.bindings {
		if b.Exchange == name || b.ToQueue == name || b.ToExchange == name {
			steps = append(steps, b)
		}
	}
	return steps
}

func (g *generator) exchangeTypes() (types []string) {
	if g.enabled[exchanges] {
		types = append(types, "direct", "fanout", "fanout", "topic", "headers")
	}
	if g.enabled[hashAndRandomExchanges] {
		types = append(types, "x-random", "x-consistent-hash", "x-modulus-hash", "x-local-random")
	}
	if g.enabled[delayedExchanges] {
		types = append(types, "x-delayed-message", "x-delayed-message", "x-delayed-message")
	}
	if g.enabled[historyExchanges] {
		types = append(types, "x-recent-history", "x-recent-history")
	}
	if g.enabled[deduplication] {
		types = append(types, "x-message-deduplication", "x-message-deduplication")
	}
	return types
}

func (g *generator) randomExchange(name string) Step {
	s := Step{Op: DeclareExchange, Exchange: name, Type: pick(g, g.exchangeTypes()...), Args: Table{}}
	s.AutoDelete = g.drawFeature(topologyChanges, 0.2)
	if s.Type == "headers" && name == "x1" { // a random choice would change the schedules of known seeds
		s.Type = "x-jms-topic"
	}
	switch s.Type {
	case "x-delayed-message":
		s.Args["x-delayed-type"] = pick(g, "direct", "direct", "fanout", "topic")
	case "x-recent-history":
		s.Args["x-recent-history-length"] = pick(g, 1, 3, 20)
	case "x-message-deduplication":
		s.Args["x-cache-size"] = pick(g, 1, 10_000, 10_000)
		if g.chance(0.2) {
			s.Args["x-cache-ttl"], s.Args["x-cache-persistence"] = 300, "disk"
		}
	case "x-consistent-hash":
		if g.chance(0.6) {
			s.Args["hash-property"] = "message_id"
		} else if g.chance(0.5) {
			s.Args["hash-header"] = "colour"
		}
	}
	if g.drawFeature(alternateExchanges, 0.5) {
		s.Args["alternate-exchange"] = pick(g, g.exchanges...)
	}
	return s
}

func (g *generator) randomBinding(exchange string) Step {
	x := g.declarations[exchange][0]
	s := Step{Op: Bind, Exchange: exchange, ToQueue: pick(g, g.queues...), Key: g.randomKey()}
	kind := x.Type
	if inner, ok := x.Args.Text("x-delayed-type"); ok {
		kind = inner
	}
	switch kind {
	case "x-consistent-hash", "x-modulus-hash", "x-random":
		s.Key = pick(g, "1", "2")
		return s
	case "x-local-random":
		s.Key = ""
		return s
	case "topic":
		s.Key = pick(g, "#", "#", "*", "a.*", "#.b", "a")
	case "headers":
		s.Args = Table{"x-match": pick(g, "all", "any"), "colour": pick(g, "red", "red", "blue")}
	case "x-jms-topic":
		condition := pick(g, `{'=',{'ident',<<"colour">>},<<"%s">>}.`, `{'in',{'ident',<<"colour">>},[<<"none">>,<<"%s">>]}.`)
		colour := pick(g, "red", "red", "blue")
		s.Args = Table{"rjms_erlang_selector": fmt.Sprintf(condition, colour), "colour": colour} // the model reads the latter
	}
	if target := pick(g, g.exchanges...); target != exchange && g.drawFeature(exchangeBindings, 0.6) {
		s.ToQueue, s.ToExchange = "", target
	}
	return s
}

// randomKey returns a routing key. Some keys are queue names, so that a message that is wrongly routed through the
// default exchange is observed.
func (g *generator) randomKey() string { return pick(g, "a", "a", "a", "a", "a", "a.b", "q0", "q1") }

// queueVariants returns one or two declarations of a queue. Only the second has a TTL of an hour, so the
// broker never treats them as equivalent.
func (g *generator) queueVariants(name string) []Step {
	variants := []Step{g.randomQueue(name)}
	if g.drawFeature(queueDeletion, 0.4) {
		other := g.randomQueue(name)
		other.Args["x-message-ttl"] = 3_600_000
		variants = append(variants, other)
	}
	return variants
}

func (g *generator) randomQueue(name string) Step {
	s := Step{Op: DeclareQueue, Queue: name, Args: Table{}}
	// The last queue often has no arguments, so that dead letters remain in it.
	if len(g.queues) > 1 && name == g.queues[len(g.queues)-1] && g.chance(0.5) {
		return s
	}
	if !g.drawFeature(policies, 0.4) { // otherwise only policies configure it
		for key, value := range g.randomSettings(name) {
			s.Args["x-"+key] = value
		}
	}
	g.addArguments(s.Args)
	if g.drawFeature(inMemoryQueues, 0.5) {
		s.Exclusive = g.chance(0.5)
		s.Transient = !s.Exclusive
	}
	s.AutoDelete = g.drawFeature(selfDeletingQueues, 0.35)
	if g.portable {
		chooseQueueType(&s)
	}
	return s
}
