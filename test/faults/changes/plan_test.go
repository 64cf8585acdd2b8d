package changes

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"warren/mq"
	"warren/mq/queuearg"
)

// rounds is the number of changes of an argument: the first sets it, and the second removes it.
const rounds = 2

// harmlessNumber is above the backlog of any queue in messages and bytes, and above the run's length in milliseconds.
const harmlessNumber = 100_000_000

type declaration struct {
	durable   bool
	arguments map[string]any
}

// plan lists the declaration of a queue before each round, and after the last.
type plan struct {
	name         string
	isStream     bool
	declarations [rounds + 1]declaration
}

// plans returns a plan for each argument that can change. Each round also makes one queue durable.
func plans() []plan {
	transient, durable := declaration{}, declaration{durable: true}
	all := []plan{
		{name: "durable-first", declarations: [...]declaration{transient, durable, durable}},
		{name: "durable-second", declarations: [...]declaration{transient, transient, durable}},
	}

	for row := range queuearg.All() {
		if row.IsArgument() && row.Fixed == "" && row.Support != queuearg.Refused {
			all = append(all, planOf(row))
		}
	}
	return all
}

func planOf(row queuearg.Row) plan {
	p := plan{name: row.Key(), isStream: row.Support == queuearg.StreamsOnly}
	without := map[string]any{}
	if p.isStream {
		without["x-queue-type"] = "stream"
	}
	if row.Requires != "" {
		without[row.Requires] = harmlessValue(queuearg.Argument(row.Requires))
	}

	with := maps.Clone(without)
	with[row.Name] = harmlessValue(row)
	p.declarations = [...]declaration{{true, without}, {true, with}, {true, without}}
	return p
}

// harmlessValue returns a value with which a queue neither removes nor reorders the run's messages.
func harmlessValue(row queuearg.Row) any {
	switch {
	case row.Values != nil:
		return row.Values[1] // the first is often the default
	case row.Type == queuearg.Integer:
		return min(row.Range.Max, harmlessNumber)
	case row.Type == queuearg.Boolean:
		return true
	case row.Type == queuearg.Age:
		return "1D"
	}
	return "amq.direct"
}

// flags returns the flags of change_queue for a round, or nil if the queue does not change in it.
func (p plan) flags(round int) (flags []string) {
	before, after := p.declarations[round], p.declarations[round+1]
	if after.durable && !before.durable {
		flags = append(flags, "--durable")
	}

	for name, value := range after.arguments {
		if before.arguments[name] != value {
			flags = append(flags, "--set", fmt.Sprint(name, "=", value))
		}
	}
	for name := range before.arguments {
		if after.arguments[name] == nil {
			flags = append(flags, "--unset", name)
		}
	}
	return flags
}

func TestPlansAreValid(t *testing.T) {
	all := plans()
	if !slices.ContainsFunc(all, func(p plan) bool { return p.name == "max-priority" }) {
		t.Errorf("no plan changes x-max-priority: %v", all)
	}

	for _, p := range all {
		var table mq.Table
		for name, value := range p.declarations[1].arguments {
			table = append(table, mq.Field{Key: name, Value: value})
		}
		for _, f := range table {
			if fault := queuearg.Argument(f.Key).Fault(f.Value, table); fault != "" {
				t.Errorf("harmlessValue gives %s the invalid value %v: %s", f.Key, f.Value, fault)
			}
		}
	}
}
