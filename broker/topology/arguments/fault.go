package arguments

import (
	"fmt"
	"math"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// explainFault returns what the argument table allows instead of f, or "" if it allows f among args. The text is for
// operators. A declaration gets RabbitMQ's text from CheckQueue, because programs match it.
func explainFault(f mq.Field, args mq.Table) string {
	row, isStream := queuearg.Argument(f.Key), meta.DeclaresStream(args)
	_, hasRequired := args.Get(row.Requires)
	switch {
	case isStream && !row.ValidForStream():
		return f.Key + " does not apply to streams"
	case !isStream && row.Support == queuearg.StreamsOnly:
		return f.Key + " applies only to streams"
	case row.Fault(f.Value, args) == "":
		return ""
	case row.Requires != "" && !hasRequired:
		return f.Key + " needs " + row.Requires + ". Set both, or remove both"
	}
	return f.Key + " must be " + describeValues(row)
}

// describeValues returns the values that a row allows.
func describeValues(row queuearg.Row) string {
	const age = "a positive duration, such as 2h or 7D"
	switch {
	case row.Values != nil:
		return "one of " + strings.Join(row.Values, ", ")
	case row.Type == queuearg.Integer:
		return describeIntegers(row.Range)
	case row.Type == queuearg.Boolean:
		return "true or false"
	case row.Type == queuearg.Age && row.AllowsZero:
		return "0, or " + age
	case row.Type == queuearg.Age:
		return age
	case row.Range.Max > 0:
		return fmt.Sprintf("a text of at most %d bytes", row.Range.Max)
	}
	return "a text"
}

func describeIntegers(r queuearg.Range) string {
	switch {
	case r.Max < math.MaxInt64:
		return fmt.Sprintf("an integer from %d to %d", r.Min, r.Max)
	case r.Min > math.MinInt64:
		return fmt.Sprintf("an integer of at least %d", r.Min)
	}
	return "an integer"
}
