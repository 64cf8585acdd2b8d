package schedule

import (
	"maps"
	"slices"
	"strings"
)

// settings draws the keys that both a policy and, with the prefix "x-", a queue's arguments can have.
func (g *generator) settings(queue string) Table {
	t := Table{}
	if g.uses(deadLetters, 0.8) {
		g.addDeadLettering(t, queue)
	}
	if g.uses(expiry, 0.4) {
		t["message-ttl"] = pick(g, 0, 20, 200, 1000, 3000)
	}
	if g.uses(selfDeletingQueues, 0.35) {
		t["expires"] = pick(g, 300, 1000, 3000, 60_000)
	}
	if g.uses(lengthLimits, 0.5) {
		g.addLength(t, "drop-head")
	}
	if g.uses(refusals, 0.4) {
		g.addLength(t, pick(g, "reject-publish", "reject-publish", "reject-publish-dlx"))
	}
	if g.uses(deliveryLimits, 0.7) {
		t["delivery-limit"] = pick(g, 0, 0, 1, 2, 10, -1)
	}
	if g.uses(delayedRetry, 0.6) {
		t["delayed-retry-type"] = pick(g, "all", "failed", "returned", "disabled")
		t["delayed-retry-min"], t["delayed-retry-max"] = pick(g, 10, 300), pick(g, 300, 1000)
	}
	if g.uses(consumerTimeouts, 0.6) && !g.portable {
		t["consumer-timeout"] = pick(g, 100, 1000)
	}
	if g.uses(hints, 0.6) {
		t["queue-leader-locator"] = pick(g, "client-local", "balanced")
		if !g.portable {
			t["queue-mode"], t["queue-version"] = "lazy", 2
			t["max-in-memory-length"], t["max-in-memory-bytes"] = 1, 1000
		}
	}
	return t
}

// addDeadLettering mostly points to the last queue, and sometimes to any, which makes chains and cycles.
func (g *generator) addDeadLettering(t Table, queue string) {
	to := g.queues[len(g.queues)-1]
	if to == queue || g.chance(0.3) {
		to = pick(g, g.queues...)
	}
	t["dead-letter-exchange"], t["dead-letter-routing-key"] = "", to
	if len(g.exchanges) > 0 && g.chance(0.6) {
		t["dead-letter-exchange"], t["dead-letter-routing-key"] = pick(g, g.exchanges...), g.key()
		if g.chance(0.6) {
			delete(t, "dead-letter-routing-key")
		}
	}
	if g.chance(0.25) {
		t["dead-letter-strategy"] = pick(g, "at-least-once", "at-least-once", "at-most-once")
	}
}

func (g *generator) addLength(t Table, overflow string) {
	if g.chance(0.75) {
		t["max-length"] = pick(g, 0, 1, 2, 5, 20)
	} else {
		t["max-length-bytes"] = pick(g, 100, 1000, 10_000)
	}
	if overflow != "drop-head" || g.chance(0.3) {
		t["overflow"] = overflow
	}
}

// addArguments draws the arguments that no policy can set.
func (g *generator) addArguments(args Table) {
	if g.uses(priorities, 0.7) {
		args["x-max-priority"] = pick(g, 1, 3, 255)
	}
	if g.uses(singleActive, 0.7) {
		args["x-single-active-consumer"] = true
	}
	if g.uses(deduplication, 0.5) {
		args["x-message-deduplication"] = true
	}
	if g.uses(quorumType, 0.7) {
		args["x-queue-type"] = pick(g, "quorum", "quorum", "classic")
	}
	if g.uses(hints, 0.5) && !g.portable {
		args["x-quorum-initial-group-size"], args["x-quorum-target-group-size"] = 3, 3
	}
}

// chooseQueueType makes a declaration valid for one of RabbitMQ's two queue types.
func chooseQueueType(s *Step) {
	quorumOnly := func(key string, _ any) bool {
		return key == "x-delivery-limit" || key == "x-dead-letter-strategy" || strings.HasPrefix(key, "x-delayed-retry")
	}
	if s.Args["x-queue-type"] != "quorum" && s.Args["x-delivery-limit"] == nil && s.Args["x-delayed-retry-type"] == nil {
		maps.DeleteFunc(s.Args, quorumOnly)
		s.Transient = false // RabbitMQ 4.3 refuses transient queues that are not exclusive
		return
	}
	s.Args["x-queue-type"] = "quorum"
	s.Transient, s.Exclusive, s.AutoDelete = false, false, false
	delete(s.Args, "x-max-priority")
	if s.Args["x-overflow"] == "reject-publish-dlx" {
		s.Args["x-overflow"] = "reject-publish"
	}
}

// policy sets a policy or an operator policy.
func (g *generator) policy() Step {
	queue := pick(g, g.queues...)
	s := Step{Op: SetPolicy, Pattern: pick(g, "^q", "^"+queue, "^q0"), Args: g.settings(queue)}
	s.Name = pick(g, "low", "low", "high")
	if s.Name == "high" {
		s.Priority = 1
	}
	if g.portable { // RabbitMQ skips a policy with a key that the queue's type does not have
		keepKeys(s.Args, "dead-letter-exchange", "dead-letter-routing-key", "message-ttl", "expires", "max-length", "max-length-bytes")
	}
	switch {
	case len(g.exchanges) > 0 && g.uses(alternateExchanges, 0.3):
		s.Pattern, s.Args = "^x", Table{"alternate-exchange": pick(g, g.exchanges...)}
	case g.chance(0.2):
		s.Op, s.Name, s.Priority = SetOperatorPolicy, "operator", 0
		keepKeys(s.Args, "message-ttl", "expires", "max-length", "max-length-bytes", "overflow", "delivery-limit", "consumer-timeout")
	}
	if len(s.Args) == 0 {
		s.Args = Table{pick(g, "max-length", "max-length", "message-ttl"): pick(g, 1, 3, 50)}
	}
	return s
}

func keepKeys(t Table, keys ...string) {
	maps.DeleteFunc(t, func(key string, _ any) bool { return !slices.Contains(keys, key) })
}
