package ops

import "slices"

// addUserMoves may add two scenarios: a move by the restricted user, who loses a permission before or during
// the move, and a retry of one group of dead letters.
func (g *generator) addUserMoves(w *Workload) {
	if g.enabled[messageMoves] && g.chance(0.7) {
		g.insertSteps(w, g.userMoveSteps()...)
	}
	if g.enabled[messageMoves] && g.enabled[deadLetters] {
		g.insertSteps(w, g.groupRetrySteps()...)
	}
}

// groupRetrySteps fills a queue with rejected and expired dead letters, and retries one of the two groups.
// More dead letters arrive after the group has been counted, and retried messages are dead-lettered again.
func (g *generator) groupRetrySteps() []Step {
	const origin, deadLetterQueue = "retry.origin", "retry.dead"
	publish := func(count, ttlMs int) Step {
		return Step{Op: Publish, Key: origin, Count: count, Message: Message{Bytes: 16, TTLMs: ttlMs}}
	}
	reject := func(count, pauseMs int) Step {
		return Step{Op: Get, Queue: origin, Count: count, Settlements: []Settlement{Reject}, PauseMs: pauseMs}
	}
	steps := []Step{
		{Op: DeclareQueue, Queue: deadLetterQueue},
		{Op: DeclareQueue, Queue: origin, Args: Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": deadLetterQueue}},
		publish(2, 0), reject(2, 0), publish(pick(g, 1, 2, 6), 1), publish(4, 0), reject(2, 50),
		{Op: MoveMessages, Queue: deadLetterQueue, ToOrigin: true, Group: true, Rate: pick(g, 0, 8), Async: true, PauseMs: pick(g, 0, 100, 100)},
		reject(2, 100), publish(1, 1), reject(2, pick(g, 150, 400)),
	}
	for i := range steps {
		steps[i].Client = g.clients[0]
	}
	return steps
}

func (g *generator) userMoveSteps() (steps []Step) {
	if !g.enabled[accessControl] {
		steps = []Step{{Op: AddUser, Password: "first"}}
	}
	grant := []Step{{Op: SetUserTags, Tag: pick(g, "management", "administrator")}, {Op: SetPermissions, Pattern: ".*"}}
	move := g.moveMessages()[0]
	move.AsUser, move.Async, move.Rate = true, true, pick(g, 4, 8)
	revocations := []Step{{Op: DeleteUser}, {Op: SetUserTags}, {Op: ClearPermissions}, {Op: SetPermissions, Pattern: "^$"}}
	if move.ToExchange != "" {
		revocations = append(revocations, Step{Op: SetTopicPermissions, Exchange: move.ToExchange, Pattern: "^$"})
	}
	revoke := pick(g, revocations...)
	steps = slices.Concat(steps, grant, []Step{{Op: Publish, Key: move.Queue, Count: 6 + g.rnd.IntN(7), Message: Message{Bytes: 16}}})
	if g.chance(0.25) {
		steps = append(steps, revoke, move)
	} else {
		revoke.PauseMs = g.rnd.IntN(pick(g, 10, 400))
		steps = append(steps, move, revoke)
	}
	if g.chance(0.4) {
		grant[0].PauseMs = pick(g, 0, 100, 700)
		steps = append(steps, grant...)
	}
	for i := range steps {
		steps[i].Client = g.clients[0]
	}
	return steps
}
