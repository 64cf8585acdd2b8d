package ops

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"warren/mq/queuearg"
)

// The arguments whose change the broker cannot apply as it does a policy.
const (
	MaxPriority  = "x-max-priority"
	SingleActive = "x-single-active-consumer"
)

const deadLetterExchange, deadLetterKey = "x-dead-letter-exchange", "x-dead-letter-routing-key"

// MovesQueue reports whether the step takes its queue to another group.
func (s Step) MovesQueue() bool { return s.Op == MoveQueue || s.Op == ChangeQueue && s.Durable }

// Changed returns the declaration that a change makes of s. ok is false if the broker must refuse the change.
func (s Step) Changed(change Step) (_ Step, ok bool) {
	args := Table{}
	maps.Copy(args, s.Args)
	maps.Copy(args, change.Args)
	for _, name := range change.Unset {
		delete(args, name)
	}

	for row := range queuearg.All() {
		if row.Fixed != "" && args.valueOrDefault(row.Name) != s.Args.valueOrDefault(row.Name) {
			return s, false
		}
	}
	breaksKeyOrder := args[queuearg.GroupHeader] != nil && (args[MaxPriority] != nil || args[SingleActive] != nil)
	staysTransient := s.Transient && !change.Durable
	if s.Exclusive || breaksKeyOrder || staysTransient && args[queuearg.KeepAcknowledged] != nil {
		return s, false
	}

	s.Args, s.Transient = args, staysTransient
	return s, true
}

func (t Table) valueOrDefault(name string) string {
	if name == "x-queue-type" && t[name] == nil {
		return "classic"
	}
	return fmt.Sprint(t[name])
}

// Compared returns what a redeclaration compares of a queue's declaration, apart from its owner.
func (s Step) Compared() string {
	compared := Table{}
	for row := range queuearg.All() {
		if row.Compared && row.Name != "x-queue-type" && s.Args[row.Name] != nil { // classic and quorum are equivalent
			compared[row.Name] = s.Args[row.Name]
		}
	}
	return fmt.Sprint(s.Transient, s.Exclusive, s.AutoDelete, compared)
}

// changeSamples returns the values that a change may give each argument. They are those of the queuearg table, so a new
// argument needs no code here.
func changeSamples() map[string][]any {
	samples := map[string][]any{queuearg.KeepAcknowledged: {"1h"}, "x-team": {"red", "blue"}} // the latter is unknown to the broker
	for row := range queuearg.All() {
		if row.IsArgument() && row.Samples != nil {
			samples[row.Name] = row.Samples
		}
	}
	return samples
}

// isLossless reports whether an argument is known to discard no message.
func isLossless(name string) bool {
	return queuearg.Argument(name).Support == queuearg.Ignored || slices.Contains([]string{
		MaxPriority, SingleActive, queuearg.DeliveryRate, queuearg.KeepAcknowledged, timeoutArgument,
		"x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max", "x-queue-leader-locator", "x-team",
	}, name)
}

const timeoutArgument = "x-consumer-timeout"

// ChangeSeries is a list of actions that change, redeclare and use one queue. They belong at random positions after its
// first declaration, in their order.
type ChangeSeries struct {
	Declaration *Step
	Actions     [][]Step
}

// changer generates a ChangeSeries.
type changer struct {
	*generator
	workload *Workload
	steps    []*Step // of the program
	// versions are the declarations that the queue has had if all changes succeed, oldest first.
	versions []Step
}

// Changes returns changes for the queues that steps declare, at least for one of them. It also adapts the steps: it
// gives messages priorities, and makes some queues transient so that they can become durable.
func (w *Workload) Changes(rnd *rand.Rand, steps []*Step) (series []ChangeSeries) {
	byProgram := map[int][]*Step{}
	for _, s := range steps {
		program := w.Clients[s.Client].VHost
		byProgram[program] = append(byProgram[program], s)
	}

	for _, program := range slices.Sorted(maps.Keys(byProgram)) {
		g, share := w.changeGenerator(rnd, program)
		seen := map[string]bool{}
		for _, s := range byProgram[program] {
			if s.Op != DeclareQueue || s.ServerNamed || seen[s.Queue] {
				continue
			}

			seen[s.Queue] = true
			if len(series) == 0 || g.chance(share) {
				c := &changer{generator: g, workload: w, steps: byProgram[program]}
				series = append(series, c.generate(s))
			}
		}
	}
	return series
}

// changeGenerator returns the generator of a program, and the share of its queues to change.
func (w *Workload) changeGenerator(rnd *rand.Rand, program int) (_ *generator, share float64) {
	if program < len(w.programs) {
		g := *w.programs[program]
		g.rnd = rnd
		return &g, 0.45
	}

	// The program is a scenario. It keeps its messages, or the model could conclude little from it.
	g := &generator{rnd: rnd, lossless: true}
	first := slices.IndexFunc(w.Clients, func(c Client) bool { return c.VHost == program })
	g.clients = []int{first, first + 1, first + 2}
	return g, 0.2
}

func (c *changer) generate(declaration *Step) ChangeSeries {
	c.queue = declaration.Queue
	if !c.lossless && c.chance(0.3) {
		c.makeTransient()
	}
	c.versions = []Step{{
		Op: DeclareQueue, Queue: c.queue, Args: declaration.Args,
		Transient: declaration.Transient, Exclusive: declaration.Exclusive, AutoDelete: declaration.AutoDelete,
	}}

	series := ChangeSeries{Declaration: declaration}
	for range pick(c.generator, 1, 1, 2, 3, 4) {
		series.Actions = append(series.Actions, c.followedByClients(c.randomChange()))
		if c.chance(0.3) {
			series.Actions = append(series.Actions, c.followedByClients(Step{Op: FinishChange, Queue: c.queue}))
		}
		if c.chance(0.3) {
			series.Actions = append(series.Actions, []Step{c.redeclaration()})
		}
	}
	return series
}

func (c *changer) makeTransient() {
	for _, s := range c.steps {
		if s.Op == DeclareQueue && s.Queue == c.queue && !s.Exclusive && s.Args["x-queue-type"] == nil {
			s.Transient = true
		}
	}
}

func (c *changer) current() Step { return c.versions[len(c.versions)-1] }

// followedByClients returns a command, and steps that race with it or follow its response on any node.
func (c *changer) followedByClients(command Step) []Step {
	command.Client, command.Async, command.AfterChange = pick(c.generator, c.clients...), c.chance(0.4), c.chance(0.7)
	steps := []Step{command}

	for range pick(c.generator, 0, 1, 2, 3) {
		next := pick(c.generator, c.redeclaration, c.publication)()
		next.Async, next.AfterChange = c.chance(0.5), c.chance(0.7)
		steps = append(steps, next)
	}
	return steps
}

// redeclaration returns the new declaration, an earlier one, or one that the queue has never had.
func (c *changer) redeclaration() Step {
	s := pick(c.generator, c.current(), pick(c.generator, c.versions...), pick(c.generator, c.versions...))
	if c.chance(0.15) {
		s, _ = s.Changed(Step{Args: Table{"x-message-ttl": 7_200_000}})
	}
	s.Client = pick(c.generator, c.clients...)
	return s
}

func (c *changer) publication() Step {
	s := publishWith(c.queue, pick(c.generator, 1, 3, 6), Message{Priority: c.randomPriority()})
	s.Client = pick(c.generator, c.clients...)
	return s
}

func (g *generator) randomPriority() int { return pick(g, 0, 1, 2, 9) }

func (c *changer) randomChange() Step {
	change := Step{Op: ChangeQueue, Queue: c.queue, Args: Table{}}
	change.Durable = c.current().Transient && c.chance(0.6) || c.chance(0.03)

	switch {
	case change.Durable && c.chance(0.6):
	case len(c.versions) > 1 && c.chance(0.15):
		c.changeBack(&change)
	default:
		for range pick(c.generator, 1, 1, 2, 3) {
			c.changeArgument(&change)
		}
	}
	if len(change.Args)+len(change.Unset) == 0 {
		change.Durable = true // a change must ask for something
	}

	if change.Args[MaxPriority] != nil || slices.Contains(change.Unset, MaxPriority) {
		c.prioritizeMessages()
	}
	changed, ok := c.current().Changed(change)
	if ok {
		c.versions = append(c.versions, changed)
	}
	return change
}

// changeBack restores the arguments of an earlier declaration.
func (c *changer) changeBack(change *Step) {
	earlier := pick(c.generator, c.versions[:len(c.versions)-1]...).Args
	maps.Copy(change.Args, earlier)
	for _, name := range slices.Sorted(maps.Keys(c.current().Args)) {
		if earlier[name] == nil {
			change.Unset = append(change.Unset, name)
		}
	}

	// The two keys change together, so that no mixture of changes sends dead letters to an unforeseen queue.
	if earlier[deadLetterExchange] != nil && earlier[deadLetterKey] == nil && !slices.Contains(change.Unset, deadLetterKey) {
		change.Unset = append(change.Unset, deadLetterKey)
	}
	if slices.Contains(change.Unset, deadLetterExchange) && !slices.Contains(change.Unset, deadLetterKey) {
		change.Unset = append(change.Unset, deadLetterKey)
	}
}

// changeArgument sets or unsets one more argument. It prefers those that the queue has.
func (c *changer) changeArgument(change *Step) {
	samples, has := changeSamples(), c.current().Args
	names := slices.Sorted(maps.Keys(samples))
	if len(has) > 0 && c.chance(0.35) {
		names = slices.Sorted(maps.Keys(has))
	}
	if c.chance(0.35) {
		names = []string{MaxPriority, MaxPriority, SingleActive, deadLetterExchange, deadLetterExchange}
	}

	name := pick(c.generator, names...)
	isFixed := queuearg.Argument(name).Fixed != ""
	switch {
	case change.Args[name] != nil || slices.Contains(change.Unset, name):
	case name == deadLetterExchange || name == deadLetterKey:
		c.changeDeadLettering(change)
	case isFixed && c.chance(0.5): // the whole change is refused, so that is rare
		c.changeArgument(change)
	case has[name] != nil && (len(samples[name]) < 2 || c.chance(0.4)):
		change.Unset = append(change.Unset, name)
	case c.lossless && !isLossless(name) && !isFixed:
		c.changeArgument(change)
	default:
		change.Args[name] = pick(c.generator, samples[name]...)
	}
}

// changeDeadLettering changes the exchange and the routing key of dead letters together.
func (c *changer) changeDeadLettering(change *Step) {
	if len(c.queues) == 0 || change.Args[deadLetterExchange] != nil || slices.Contains(change.Unset, deadLetterKey) {
		return
	}
	if c.current().Args[deadLetterExchange] != nil && c.chance(0.4) {
		change.Unset = append(change.Unset, deadLetterExchange, deadLetterKey)
		return
	}

	drawn := Table{}
	c.addDeadLettering(drawn, c.queue)
	if c.sendsDeadLettersToSTOMP(drawn) {
		return
	}

	change.Args[deadLetterExchange] = drawn["dead-letter-exchange"]
	if key, ok := drawn.Text("dead-letter-routing-key"); ok {
		change.Args[deadLetterKey] = key
	} else {
		change.Unset = append(change.Unset, deadLetterKey)
	}
}

// sendsDeadLettersToSTOMP reports whether a STOMP client could receive a dead letter under the given policy keys.
func (c *changer) sendsDeadLettersToSTOMP(keys Table) bool {
	steps := []Step{{Op: SetPolicy, Client: c.clients[0], Args: keys}}
	for _, s := range c.steps {
		steps = append(steps, *s)
	}

	targets := c.deadLetterQueues(steps)
	return slices.ContainsFunc(steps, func(s Step) bool {
		return s.Op == Consume && c.workload.Clients[s.Client].STOMP != "" && targets[s.Queue]
	})
}

// prioritizeMessages gives priorities to most of the program's messages that have none.
func (c *changer) prioritizeMessages() {
	for _, s := range c.steps {
		if s.Op == Publish && s.Key != ReplyQueue && s.Message.Priority == 0 {
			s.Message.Priority = c.randomPriority()
		}
	}
}
