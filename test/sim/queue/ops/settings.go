package ops

import (
	"maps"
	"slices"
	"strings"

	"warren/mq/queuearg"
)

// featureKeys are the arguments in the queuearg table that a dedicated feature generates, together with
// related arguments.
var featureKeys = strings.Fields(`message-ttl expires max-length max-length-bytes overflow dead-letter-strategy
	delivery-limit delayed-retry-type delayed-retry-min delayed-retry-max consumer-timeout queue-leader-locator
	max-priority single-active-consumer message-deduplication queue-type max-delivery-rate`)

// sampleArgument draws one of the sample values that the queuearg table lists for an argument. If there is only one
// value, it consumes no random number.
func (g *generator) sampleArgument(name string) any {
	samples := queuearg.Argument(name).Samples
	if len(samples) == 1 {
		return samples[0]
	}
	return pick(g, samples...)
}

// addRemainingArguments draws values for the remaining arguments in the queuearg table that have samples, so a new
// argument needs no code here. If policyKeys is set it adds policy keys; otherwise it adds the arguments that
// no policy can set.
func (g *generator) addRemainingArguments(t Table, policyKeys bool) {
	for row := range queuearg.All() {
		switch {
		case row.Samples == nil || slices.Contains(featureKeys, row.Key()) || policyKeys != (row.Policy != queuearg.NoPolicy):
		case policyKeys:
			t[row.Key()] = g.sampleArgument(row.Name)
		default:
			t[row.Name] = g.sampleArgument(row.Name)
		}
	}
}

// randomSettings draws the keys that both a policy and, with the prefix "x-", a queue's arguments can have.
func (g *generator) randomSettings(queue string) Table {
	t := Table{}
	if g.drawFeature(deadLetters, 0.8) {
		g.addDeadLettering(t, queue)
	}
	if g.drawFeature(expiry, 0.4) {
		t["message-ttl"] = g.sampleArgument("x-message-ttl")
	}
	if g.drawFeature(selfDeletingQueues, 0.35) {
		t["expires"] = g.sampleArgument("x-expires")
	}
	if g.drawFeature(lengthLimits, 0.5) {
		g.addLengthLimit(t, "drop-head")
	}
	if g.drawFeature(overflowModes, 0.4) {
		g.addLengthLimit(t, g.sampleArgument("x-overflow"))
	}
	if g.drawFeature(deliveryLimits, 0.7) {
		t["delivery-limit"] = g.sampleArgument("x-delivery-limit")
	}
	if g.drawFeature(delayedRetry, 0.6) {
		t["delayed-retry-type"] = g.sampleArgument("x-delayed-retry-type")
		t["delayed-retry-min"], t["delayed-retry-max"] = g.sampleArgument("x-delayed-retry-min"), g.sampleArgument("x-delayed-retry-max")
	}
	if g.drawFeature(consumerTimeouts, 0.6) && !g.portable {
		t["consumer-timeout"] = g.sampleArgument("x-consumer-timeout")
	}
	if g.drawFeature(miscQueueArguments, 0.6) {
		t["queue-leader-locator"] = g.sampleArgument("x-queue-leader-locator")
		if !g.portable {
			g.addRemainingArguments(t, true)
		}
	}
	return t
}

// addDeadLettering usually targets the last queue, and sometimes any queue, which creates chains and cycles.
func (g *generator) addDeadLettering(t Table, queue string) {
	target := g.queues[len(g.queues)-1]
	if target == queue || g.chance(0.3) {
		target = pick(g, g.queues...)
	}
	t["dead-letter-exchange"], t["dead-letter-routing-key"] = "", target
	if len(g.exchanges) > 0 && g.chance(0.6) {
		t["dead-letter-exchange"], t["dead-letter-routing-key"] = pick(g, g.exchanges...), g.randomKey()
		if g.chance(0.6) {
			delete(t, "dead-letter-routing-key")
		}
	}
	if g.chance(0.25) {
		t["dead-letter-strategy"] = g.sampleArgument("x-dead-letter-strategy")
	}
}

func (g *generator) addLengthLimit(t Table, overflow any) {
	if g.chance(0.75) {
		t["max-length"] = g.sampleArgument("x-max-length")
	} else {
		t["max-length-bytes"] = g.sampleArgument("x-max-length-bytes")
	}
	if overflow != "drop-head" || g.chance(0.3) {
		t["overflow"] = overflow
	}
}

// addArguments draws the arguments that no policy can set.
func (g *generator) addArguments(args Table) {
	if g.drawFeature(priorities, 0.7) {
		args["x-max-priority"] = g.sampleArgument("x-max-priority")
	}
	if g.drawFeature(singleActive, 0.7) {
		args["x-single-active-consumer"] = g.sampleArgument("x-single-active-consumer")
	}
	if g.drawFeature(deduplication, 0.5) {
		args["x-message-deduplication"] = g.sampleArgument("x-message-deduplication")
	}
	if g.drawFeature(quorumType, 0.7) {
		args["x-queue-type"] = g.sampleArgument("x-queue-type")
	}
	if g.drawFeature(miscQueueArguments, 0.5) && !g.portable {
		g.addRemainingArguments(args, false)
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

// randomPolicy returns a step that sets a policy or an operator policy.
func (g *generator) randomPolicy() Step {
	queue := pick(g, g.queues...)
	s := Step{Op: SetPolicy, Pattern: pick(g, "^q", "^"+queue, "^q0"), Args: g.randomSettings(queue)}
	s.Name = pick(g, "low", "low", "high")
	if s.Name == "high" {
		s.Priority = 1
	}
	if g.portable { // RabbitMQ skips a policy with a key that the queue's type does not have
		keepKeys(s.Args, "dead-letter-exchange", "dead-letter-routing-key", "message-ttl", "expires", "max-length", "max-length-bytes")
	}
	switch {
	case len(g.exchanges) > 0 && g.drawFeature(alternateExchanges, 0.3):
		s.Pattern, s.Args = "^x", Table{"alternate-exchange": pick(g, g.exchanges...)}
	case g.chance(0.2):
		s.Op, s.Name, s.Priority = SetOperatorPolicy, "operator", 0
		maps.DeleteFunc(s.Args, func(key string, _ any) bool {
			row := queuearg.PolicyKey(key)
			return row.Policy != queuearg.OperatorPolicy || row.Support == queuearg.Ignored || strings.HasPrefix(key, "delayed-retry")
		})
	}
	if len(s.Args) == 0 {
		s.Args = Table{pick(g, "max-length", "max-length", "message-ttl"): pick(g, 1, 3, 50)}
	}
	return s
}

func keepKeys(t Table, keys ...string) {
	maps.DeleteFunc(t, func(key string, _ any) bool { return !slices.Contains(keys, key) })
}
