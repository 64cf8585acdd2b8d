package arguments

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"warren/fsm/meta"
	"warren/internal/typo"
	"warren/mq"
	"warren/mq/queuearg"
)

const maxPolicyKeys = 64

// CheckPolicy validates a policy before it is proposed. The error texts match RabbitMQ's.
func CheckPolicy(p *meta.Policy) error {
	if p.Name == "" || len(p.Name) > ShortStringMax {
		return invalidPolicy("a policy's name must have 1 to %d bytes", ShortStringMax)
	}
	if err := validateRegexp(p.Pattern); err != nil {
		return invalidPolicy("pattern should be regular expression but is invalid: %v", err)
	}
	switch p.ApplyTo {
	case meta.ApplyToAll, meta.ApplyToQueues, meta.ApplyToClassic, meta.ApplyToQuorum, meta.ApplyToStreams, meta.ApplyToExchanges:
	default:
		return invalidPolicy("apply-to '%s' unrecognised; should be one of: 'queues', 'classic_queues', "+
			"'quorum_queues', 'streams', 'exchanges', or 'all'", p.ApplyTo)
	}
	return checkDefinition(p)
}

func checkDefinition(p *meta.Policy) error {
	if len(p.Definition) == 0 {
		return invalidPolicy("no policy provided")
	}
	if len(p.Definition) > maxPolicyKeys {
		return invalidPolicy("%d keys in a policy, the limit is %d", len(p.Definition), maxPolicyKeys)
	}
	var unknown []string
	for i, f := range p.Definition {
		row := queuearg.PolicyKey(f.Key)
		switch {
		case slices.ContainsFunc(p.Definition[:i], func(g mq.Field) bool { return g.Key == f.Key }):
			return invalidPolicy("the policy has the key %s more than once", formatJSON(f.Key))
		case row.Policy == queuearg.NoPolicy || p.Operator && row.Policy != queuearg.OperatorPolicy:
			unknown = append(unknown, f.Key)
		case !row.ValidInPolicy(f.Value):
			return invalidPolicy("%s is not a valid %s%s", formatJSON(f.Value), row.Noun, quotesHint(row, f.Value))
		case row.Name == queuearg.DeliveryRate && p.ApplyTo == meta.ApplyToStreams:
			return invalidPolicy("%s does not apply to streams, whose consumers read independently", f.Key)
		}
	}
	if len(unknown) > 0 {
		return unknownKeysError(unknown, p.Operator)
	}
	if err := checkFederation(p.Definition); err != nil {
		return err
	}
	return checkRetry(p.Definition)
}

// quotesHint returns a hint if v would be valid without its quotes, and "" otherwise.
func quotesHint(row queuearg.Row, v any) string {
	text, _ := v.(string)
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && row.ValidInPolicy(n) {
		return fmt.Sprintf(". Use a number without quotes: %d", n)
	}
	return ""
}

// checkRetry checks that a policy's delayed-retry keys are consistent.
func checkRetry(d mq.Table) error {
	kind, _ := d.String("delayed-retry-type")
	minMs, hasMin := d.Int("delayed-retry-min")
	maxMs, hasMax := d.Int("delayed-retry-max")
	switch {
	case kind != "" && kind != "disabled" && !hasMin:
		return invalidPolicy("delayed-retry-min is required when delayed-retry-type is %s", kind)
	case hasMin && hasMax && maxMs < minMs:
		return invalidPolicy("delayed-retry-max (%d) must not be smaller than delayed-retry-min (%d)", maxMs, minMs)
	}
	return nil
}

// invalidPolicy returns a validation error in RabbitMQ's format.
func invalidPolicy(format string, args ...any) *mq.Error {
	return mq.Errorf(mq.PreconditionFailed, "Validation failed\n\n"+format+"\n", args...)
}

// unknownKeysError returns the error for unsupported policy keys. Some tools match RabbitMQ's phrase "are not
// recognised policy settings", so it is used even for a single key.
func unknownKeysError(keys []string, operator bool) error {
	var quoted []string
	var hints string
	var knownKeys []string
	for row := range queuearg.All() {
		if row.Policy != queuearg.NoPolicy && row.Documented() {
			knownKeys = append(knownKeys, row.Key())
		}
	}
	for _, key := range keys {
		quoted = append(quoted, formatJSON(key))
		suggestion := normalizeKey(key)
		if queuearg.PolicyKey(suggestion).Policy == queuearg.NoPolicy {
			suggestion = typo.Nearest(suggestion, knownKeys)
		}
		switch allowed := queuearg.PolicyKey(suggestion).Policy; {
		case allowed == queuearg.NoPolicy:
		case operator && allowed != queuearg.OperatorPolicy:
			hints += fmt.Sprintf(" An operator policy cannot set %s: use a regular policy.", formatJSON(suggestion))
		default:
			hints += fmt.Sprintf(" Did you mean %s?", formatJSON(suggestion))
		}
	}
	return invalidPolicy("The following keys are not recognised policy settings: %s.%s", strings.Join(quoted, ", "), hints)
}

// normalizeKey converts a key to policy spelling: max_length, maxLength and x-max-length become max-length.
func normalizeKey(key string) string {
	var b strings.Builder
	var last rune
	for _, r := range key {
		if unicode.IsUpper(r) && unicode.IsLower(last) {
			b.WriteByte('-')
		}
		b.WriteRune(unicode.ToLower(r))
		last = r
	}
	return strings.TrimPrefix(strings.NewReplacer("_", "-", ".", "-", " ", "-").Replace(b.String()), "x-")
}

// formatJSON formats a policy key or value in JSON notation, as operators write it.
func formatJSON(v any) string {
	switch v := v.(type) {
	case string:
		return strconv.Quote(v)
	case []any:
		parts := make([]string, len(v))
		for i := range v {
			parts[i] = formatJSON(v[i])
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case mq.Table:
		parts := make([]string, len(v))
		for i, f := range v {
			parts[i] = formatJSON(f.Key) + ": " + formatJSON(f.Value)
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case nil:
		return "null"
	}
	return fmt.Sprint(v)
}
