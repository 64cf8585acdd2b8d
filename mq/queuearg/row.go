// Package queuearg is the table of queue arguments and policy keys, with one row for each.
//
// The rows drive validation, the merging of policies, the comparison on redeclaration and the import of
// definitions. They are also the source of the help of ctl, the web UI's forms, docs/reference/arguments.md
// and the model checker's inputs. The package is deterministic, and does not know how an argument takes
// effect.
package queuearg

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"warren/internal/typed"
	"warren/mq"
	"warren/mq/fieldtable"
)

// Row describes a queue argument and its policy key. The zero Row represents an unknown argument, which a
// queue stores and displays.
type Row struct {
	Name string // with "x-", unless the row is only a policy key
	Type Type
	Unit typed.Unit // of an Integer

	Range    Range    // the valid range of an Integer or, if not zero, of the length of a Text
	Values   []string // the allowed values of a Text; in a policy they also apply to Any
	Requires string   // another argument that a declaration must have
	Invalid  string   // RabbitMQ's error text if Range, Values or Requires is violated; %v is the value
	Exact    bool     // the HTTP API and imported definitions must give this Integer as a number, not as a string

	AllowsZero bool // an Age may be 0, which turns the feature off

	Policy      Policy
	PolicyRange Range  // replaces Range in a policy if it is not zero
	Noun        string // the description in the policy error "VALUE is not a valid ..."

	// Replicated state depends on the next four fields, on Support being StreamsOnly, and on the order of
	// the Compared rows. Changing any of them, or adding a row that sets one, requires a new feature level.
	Compared bool // a redeclaration must have the same value
	Merge    Merge
	Streams  StreamSupport
	Own      bool // RabbitMQ lacks this policy key, so it need not follow RabbitMQ's precedence; see meta.Policy

	// Fixed is the reason why the argument of an existing queue cannot change. Without one, a queue's leader must apply a
	// new value as it does that of a policy.
	Fixed string

	Support     Support
	Description string
	Samples     []any // values that the model checker chooses from; a repeated value is more likely
}

// Type is the type of a value.
type Type uint8

// The types. An Integer has any width.
const (
	Any Type = iota
	Integer
	Text
	Boolean
	Age // a Text that ParseAge accepts
)

// Range is a range of integers that includes both ends.
type Range struct{ Min, Max int64 }

// Policy is the kind of policy that may set a key.
type Policy uint8

// A key that an operator policy may set may also be set by a regular policy.
const (
	NoPolicy Policy = iota
	RegularPolicy
	OperatorPolicy
)

// Merge selects the value that applies if an argument and policies set the same key.
type Merge uint8

// The rules are RabbitMQ's ("Policies").
const (
	ArgumentWins     Merge = iota // precedence: the argument, the operator policy, the policy
	PolicyWins                    // precedence: the operator policy, the policy, the argument
	LowestWins                    // the lowest value, so an argument cannot raise an operator policy's limit
	LowestLimitWins               // like LowestWins, but a negative value means no limit
	HigherPolicyWins              // the higher of the two policies, unless the argument is lower
)

// Support is the behavior of classic and quorum queues that are declared with an argument.
type Support uint8

// An argument that is not implemented must be refused. Ignoring it would change expiry, retention or delivery
// from what the client requested.
const (
	Supported   Support = iota
	Ignored             // it selects a RabbitMQ implementation detail, not behavior
	Refused             // refused with 540 (NOT_IMPLEMENTED)
	StreamsOnly         // refused with 406 (PRECONDITION_FAILED), as in RabbitMQ
)

// StreamSupport is the behavior of streams that get an argument or a policy key.
type StreamSupport uint8

// The rules are RabbitMQ's.
const (
	QueuesOnly       StreamSupport = iota // the argument is refused with 406, and a policy with the key matches no stream
	StreamSupports                        // a policy overrides the argument
	StreamIgnores                         // the argument is accepted, and a policy with the key matches
	StreamIgnoresKey                      // the argument is refused, but a policy with the key matches
)

// All returns the rows in the order of the table.
func All() iter.Seq[Row] { return slices.Values(table) }

// Argument returns the row of a queue argument, or the zero Row.
func Argument(name string) Row {
	return findRow(func(r *Row) bool { return r.Name == name && r.IsArgument() })
}

// PolicyKey returns the row of a policy key, or the zero Row.
func PolicyKey(key string) Row {
	return findRow(func(r *Row) bool { return r.Policy != NoPolicy && r.Key() == key })
}

// OwnKeys returns the policy keys that only Warren has, in the order of the table.
func OwnKeys() (keys []string) {
	for _, row := range table {
		if row.Own {
			keys = append(keys, row.Key())
		}
	}
	return keys
}

func findRow(match func(*Row) bool) Row {
	for i, rows := 0, table; i < len(rows); i++ {
		if match(&rows[i]) {
			return rows[i]
		}
	}
	return Row{}
}

// IsArgument reports whether a queue can be declared with the row's name.
func (r Row) IsArgument() bool { return strings.HasPrefix(r.Name, "x-") }

// ValidForStream reports whether a stream can be declared with the argument.
func (r Row) ValidForStream() bool {
	return r.Name == "" || r.Streams == StreamSupports || r.Streams == StreamIgnores
}

// Key returns the row's name in a policy.
func (r Row) Key() string { return strings.TrimPrefix(r.Name, "x-") }

// Documented reports whether help and suggestions list the row.
func (r Row) Documented() bool { return r.Description != "" }

// Fault validates v, the argument's value in args. It returns RabbitMQ's error text, or "" if v is valid.
func (r Row) Fault(v any, args mq.Table) string {
	s, isText := v.(string)
	_, isBoolean := v.(bool)
	_, hasRequired := args.Get(r.Requires)
	switch {
	case r.Type == Any:
	case r.Type == Integer:
		return r.integerFault(v)
	case (r.Type == Text || r.Type == Age) && !isText, r.Type == Boolean && !isBoolean:
		return fmt.Sprintf("{unacceptable_type,%s}", mq.TypeName(v))
	case r.Type == Age:
		if _, ok := ParseAge(s); !ok && !(r.AllowsZero && isZeroAge(s)) {
			return r.Invalid
		}
	case r.Values != nil && !slices.Contains(r.Values, s), r.Requires != "" && !hasRequired:
		return strings.Replace(r.Invalid, "%v", s, 1)
	case r.Range.Max > 0 && int64(len(s)) > r.Range.Max:
		return fmt.Sprintf(`"longer than %d bytes"`, r.Range.Max)
	}
	return ""
}

func (r Row) integerFault(v any) string {
	switch n, ok := mq.Int(v); {
	case !ok:
		return fmt.Sprintf(`"expected integer, got %s"`, mq.TypeName(v))
	case n >= r.Range.Min && n <= r.Range.Max:
		return ""
	case n < 0:
		return fmt.Sprintf("{value_negative,%d}", n)
	case n == 0:
		return strings.Replace(cmp.Or(r.Invalid, "{value_zero,0}"), "%v", "0", 1)
	default:
		return strings.Replace(cmp.Or(r.Invalid, "{value_too_large,%v}"), "%v", fmt.Sprint(n), 1)
	}
}

// policyIntegerMax bounds the magnitude of every integer in a policy.
const policyIntegerMax = 1 << 62

// ValidInPolicy reports whether a policy may give the key this value.
func (r Row) ValidInPolicy(v any) bool {
	s, isText := v.(string)
	switch {
	case r.Values != nil:
		return isText && slices.Contains(r.Values, s)
	case r.Type == Text:
		return isText && len(s) <= fieldtable.ShortStringMax
	case r.Type == Integer:
		n, ok := mq.Int(v)
		bounds := cmp.Or(r.PolicyRange, r.Range)
		return ok && n >= max(bounds.Min, -policyIntegerMax) && n <= min(bounds.Max, policyIntegerMax)
	}
	return r.Fault(v, nil) == ""
}

// OfArgument returns the value that applies if both an argument and the policies set the key.
func (m Merge) OfArgument(argument, policies any) any {
	switch m {
	case ArgumentWins:
		return argument
	case HigherPolicyWins:
		m = LowestWins
	}
	return m.OfPolicies(argument, policies)
}

// OfPolicies returns the value that applies if both a policy and an operator policy set the key. A number
// takes precedence over a non-number, which an imported definition may contain.
func (m Merge) OfPolicies(policy, operator any) any {
	policyValue, policyIsInt := mq.Int(policy)
	operatorValue, operatorIsInt := mq.Int(operator)
	switch {
	case m == ArgumentWins, m == PolicyWins, !policyIsInt:
		return operator
	case !operatorIsInt:
		return policy
	case m == HigherPolicyWins, m == LowestLimitWins && (policyValue < 0 || operatorValue < 0):
		return max(policyValue, operatorValue)
	}
	return min(policyValue, operatorValue)
}
