package model

import (
	"maps"
	"slices"
)

// checkRegisters checks that the last primary has the latest value of each register.
func (c *checker) checkRegisters() {
	for _, register := range slices.Sorted(maps.Keys(c.Values)) {
		possible := c.possibleValues(register)
		if !slices.Contains(possible, c.Values[register]) {
			c.report(Values, "%s has the value %q, want one of %q", register, c.Values[register], possible)
		}
	}
}

func (c *checker) possibleValues(register string) (values []string) {
	writes := slices.DeleteFunc(slices.Clone(c.Writes), func(w *Write) bool {
		return w.Register != register || c.fateOf(w.Action) == discarded
	})
	durable := slices.DeleteFunc(slices.Clone(writes), func(w *Write) bool { return !c.isDurable(w.Action) })
	if len(durable) == 0 {
		values = append(values, "")
	}
	for _, w := range writes {
		if !slices.ContainsFunc(durable, func(later *Write) bool { return w.To < later.From }) {
			values = append(values, w.Value)
		}
	}
	return values
}
