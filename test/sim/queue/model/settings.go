package model

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	// timerError allows for brokers that round times to milliseconds.
	timerError = 2 * time.Millisecond
	// quorumDeliveryLimit is the default of queues that are declared with the type quorum.
	quorumDeliveryLimit = 20
	// Such queues also have priorities without x-max-priority.
	quorumPriorityDefault, quorumPriorityMax = 4, 31
)

// setting holds the arguments that may be in effect for a queue or an exchange during a span: those of its
// declaration, merged with a policy and an operator policy.
type setting struct {
	span
	// creator is the declaration with which the object was created. A change makes the two differ.
	declaration, creator *ops.Step
	ops.Table
}

func (m *model) indexSettings() {
	m.settings = map[string][]setting{}
	for name, declarations := range m.declarations {
		m.settings[name] = m.combineSettings(name, declarations, "x-")
	}
	for name, reg := range m.exchanges {
		m.settings[name] = m.combineSettings(name, declarationsOf(reg), "")
	}
}

// combineSettings returns a setting for each combination of a declaration and policies that may coexist. An
// argument's key is prefix followed by the policy key.
func (m *model) combineSettings(name string, declarations []declaration, prefix string) (settings []setting) {
	type combination struct {
		span
		policy, operator chosenPolicies
	}
	combinations := []combination{{span: allTime()}}
	for _, policy := range sortedKeys(m.policies) {
		var next []combination
		for _, v := range m.policies[policy].versions() {
			applies := v.value != nil && regexp.MustCompile(v.value.Pattern).MatchString(name)
			for _, c := range combinations {
				switch c.span = c.Intersect(v.span); {
				case c.Empty():
					continue
				case applies && v.value.Op == ops.SetOperatorPolicy:
					c.operator.offer(v.value)
				case applies:
					c.policy.offer(v.value)
				}
				next = append(next, c)
			}
		}
		combinations = next
	}
	for _, v := range declarations {
		for _, c := range combinations {
			if s := c.Intersect(v.span); !s.Empty() {
				settings = append(settings, setting{s, v.value, v.creator, mergeArguments(v.value.Args, c.policy.keys(), c.operator.keys(), prefix)})
			}
		}
	}
	// Sort by time. If several settings give the same route into a queue, only the first is counted towards
	// the queue's length, so the first must be the earliest.
	slices.SortStableFunc(settings, func(a, b setting) int { return cmp.Compare(a.From, b.From) })
	return settings
}

// chosenPolicies are the policies of one kind that apply. The rate is not displaced, and displaces nothing.
type chosenPolicies struct{ ofRate, ofOthers *ops.Step }

const rateKey = "max-delivery-rate"

// offer must be called in the order of names.
func (c *chosenPolicies) offer(p *ops.Step) {
	outranks := func(other *ops.Step) bool { return other == nil || p.Priority > other.Priority }
	hasRate := p.Args[rateKey] != nil
	hasOthers := !hasRate || len(p.Args) > 1

	if hasRate && outranks(c.ofRate) {
		c.ofRate = p
	}
	if hasOthers && outranks(c.ofOthers) {
		c.ofOthers = p
	}
}

func (c chosenPolicies) keys() ops.Table {
	keys := ops.Table{}
	if c.ofOthers != nil {
		maps.Copy(keys, c.ofOthers.Args)
	}
	if c.ofRate != nil {
		keys[rateKey] = c.ofRate.Args[rateKey]
	}
	return keys
}

// mergeArguments uses the lowest of numeric values. For other values, an argument takes precedence over an
// operator policy, and an operator policy over a policy.
func mergeArguments(args, policy, operator ops.Table, prefix string) ops.Table {
	merged := ops.Table{}
	maps.Copy(merged, args)
	for _, p := range []ops.Table{operator, policy} {
		for key, value := range p {
			n, isNumber := p.Int(key)
			old, _ := merged.Int(prefix + key)
			if merged[prefix+key] == nil || isNumber && n >= 0 && (n < old || old < 0) {
				merged[prefix+key] = value
			}
		}
	}
	return merged
}

// mayHaveSetting reports whether some setting of a queue during s passes the test.
func (m *model) mayHaveSetting(queue string, s span, test func(setting) bool) bool {
	return slices.ContainsFunc(m.settings[queue], func(x setting) bool { return x.Overlaps(s) && test(x) })
}

// hasArgument returns a test for the presence of an argument.
func hasArgument(key string) func(setting) bool {
	return func(s setting) bool { return s.Table[key] != nil }
}

func (s setting) duration(key string) (time.Duration, bool) {
	ms, ok := s.Int(key)
	return milliseconds(int64(ms)), ok
}

// milliseconds converts a client's period to a duration of at most never.
func milliseconds(ms int64) time.Duration {
	return time.Duration(min(ms, never.Milliseconds())) * time.Millisecond
}

// exceededBy reports whether the given count and size of ready messages exceed a length limit.
func (s setting) exceededBy(messages, bytes int) bool {
	maxMessages, limited := s.Int("x-max-length")
	maxBytes, limitedBytes := s.Int("x-max-length-bytes")
	return limited && messages > maxMessages || limitedBytes && bytes > maxBytes
}

func (s setting) rejectsPublishes() bool {
	return s.Table["x-overflow"] == "reject-publish" || s.Table["x-overflow"] == "reject-publish-dlx"
}

func (s setting) deliveryLimit() (int, bool) {
	n, ok := s.Int("x-delivery-limit")
	if !ok && s.Table["x-queue-type"] == "quorum" {
		return quorumDeliveryLimit, true
	}
	return n, ok && n >= 0
}

func (s setting) hasPriorities() bool {
	return s.Table["x-max-priority"] != nil || s.Table["x-queue-type"] == "quorum"
}

// level returns the priority that a queue gives to a message.
func (s setting) level(message *history.Message) int {
	highest, ok := s.Int(ops.MaxPriority)
	if ok || s.Table["x-queue-type"] != "quorum" || s.Table["x-group-header"] != nil {
		return min(message.Priority, highest)
	}
	return min(cmp.Or(message.Priority, quorumPriorityDefault), quorumPriorityMax)
}

func (s setting) keepsDeadLetters() bool { return s.Table["x-dead-letter-strategy"] == "at-least-once" }
