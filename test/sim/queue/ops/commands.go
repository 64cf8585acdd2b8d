package ops

import "slices"

func (g *generator) changePolicy() []Step {
	set := g.randomPolicy()
	steps := pick(g, []Step{set}, []Step{set, clearPolicyStep(set)}, []Step{clearPolicyStep(set)})
	if g.chance(0.5) { // checks that the very next step sees the change, on any node
		steps = append(steps, pick(g, g.publish, g.publish, g.settle)()...)
	}
	return steps
}

func clearPolicyStep(policy Step) Step {
	if policy.Op == SetOperatorPolicy {
		return Step{Op: ClearOperatorPolicy, Name: policy.Name}
	}
	return Step{Op: ClearPolicy, Name: policy.Name}
}

func (g *generator) deleteVHost() []Step {
	steps := []Step{{Op: DeleteVHost}, {Op: AddVHost}}
	if g.enabled[accessControl] {
		steps = append(steps, Step{Op: SetPermissions, Pattern: ".*"})
	}
	return append(steps, g.topologySteps()...)
}

func (g *generator) changeAccess() []Step {
	password := pick(g, "first", "second")
	choices := [][]Step{
		{{Op: DeleteUser}},
		{{Op: AddUser, Password: password}, {Op: SetUserTags, Tag: "administrator"}, {Op: SetPermissions, Pattern: ".*"}},
		{{Op: ChangePassword, Password: password}},
		{{Op: ClearPassword}},
		{{Op: SetUserTags, Tag: pick(g, "", "administrator")}},
		{{Op: SetPermissions, Pattern: pick(g, ".*", ".*", "^$")}},
		{{Op: ClearPermissions}},
		{{Op: ClearTopicPermissions}},
	}
	if len(g.exchanges) > 0 {
		choices = append(choices, []Step{{Op: SetTopicPermissions, Exchange: pick(g, g.exchanges...), Pattern: "^$"}})
	}
	return pick(g, choices...)
}

func (g *generator) login() []Step {
	return []Step{{Op: pick(g, Login, HTTPLogin), Password: pick(g, "first", "first", "second"), Count: pick(g, 1, 5, 25), Async: true}}
}

func (g *generator) moveQueue() []Step {
	s := Step{Op: MoveQueue, Queue: g.queue}
	switch {
	case g.drawFeature(backups, 0.4):
		return []Step{s, {Op: Backup}}
	case g.drawFeature(queueDeletion, 0.3):
		return append([]Step{s}, g.deleteQueue()...)
	case g.chance(0.25):
		return []Step{s, s}
	case g.chance(0.4): // another action races with the move
		s.Async = true
		racingActions := []func() []Step{g.publish, g.settle, g.consume, g.cancel, g.disconnect}
		if g.enabled[queueDeletion] {
			racingActions = append(racingActions, g.deleteQueue, g.deleteQueue)
		}
		if g.enabled[vhostDeletion] {
			racingActions = slices.Concat(racingActions, slices.Repeat([]func() []Step{g.deleteVHost}, 8))
		}
		racingSteps := pick(g, racingActions...)()
		racingSteps[0].PauseMs = g.rnd.IntN(1 + pick(g, 20, 20, 300))
		return append([]Step{s}, racingSteps...)
	}
	return []Step{s}
}

func (g *generator) moveMessages() []Step {
	s := Step{Op: MoveMessages, Queue: pick(g, g.queues...), Copy: g.chance(0.15), Rate: pick(g, 0, 0, 20)}
	switch {
	case g.drawFeature(deadLetters, 0.3):
		s.ToOrigin = true
	case len(g.exchanges) > 0 && g.chance(0.5):
		s.ToExchange, s.Key = pick(g, g.exchanges...), pick(g, "", g.randomKey())
	case g.chance(0.1):
		s.Discard, s.Copy = true, false
	default:
		s.ToQueue = pick(g, g.queues...)
	}
	if s.Rate > 0 && g.chance(0.5) {
		s.Async = true
		return []Step{s, {Op: CancelMove, PauseMs: 60}}
	}
	return []Step{s}
}

func (g *generator) backup() []Step {
	queue := g.queue
	switch g.rnd.IntN(6) {
	case 0:
		return []Step{{Op: Restore, Queue: pick(g, "", queue)}}
	case 1:
		if !g.lossless {
			return []Step{{Op: Backup}, {Op: pick(g, DeleteQueue, Purge), Queue: queue}, {Op: Restore, Queue: queue}}
		}
	}
	return []Step{{Op: Backup}}
}

func (g *generator) operatorCommand() []Step {
	choices := []Step{
		{Op: CloseAllConnections}, {Op: CloseAllConnections}, {Op: CloseUserConnections}, {Op: TraceOn}, {Op: TraceOff},
		{Op: SetVHostLimits, Count: len(g.queues)}, {Op: ClearVHostLimits},
	}
	if g.enabled[delayedExchanges] {
		x := pick(g, g.exchanges...)
		choices = append(choices, Step{Op: CancelDelayed, Exchange: x}, Step{Op: SendDelayed, Exchange: x}, Step{Op: SendDelayed, Exchange: x})
	}
	return []Step{pick(g, choices...)}
}
