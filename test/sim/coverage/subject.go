package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The opcodes of logs are the constants with one of these types or names.
var (
	opcodeType = regexp.MustCompile(`^(queue\.(OpKind|Step|Stage|Action|MirrorAction)|meta\.opcode)$`)
	opcodeName = regexp.MustCompile(`^(queue\.part|stream\.command)[A-Z]`)
)

// evictions lists the limits at which a state machine forgets something. Each is the constant in the condition of the
// eviction or, if that has none, the function that evicts.
func evictions() []string {
	return []string{
		"meta.policyEntriesMax",
		"queue.RefusalsKept",
		"queue.claimsWeightMax",
		"queue.deletionsKept",
		"queue.timedSets.merge",
		"queue.tombstonesMax",
		"queue.trashedSetsMax",
		"queue.windowsMax",
		"stream.NamesMax",
	}
}

// operations returns the names of the opcodes that current code uses.
func (src *source) operations() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(src.constants)) {
		c := src.constants[name]
		pkg, _, _ := strings.Cut(name, ".")

		isOpcode := opcodeName.MatchString(name) || opcodeType.MatchString(pkg+"."+c.typeName)
		if isOpcode && len(c.ownCases)+len(c.sharedCases)+len(c.writes) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// applications estimates how many schedules have applied an opcode.
func (c *constant) applications(p profile) int {
	own, shared := p.mostRuns(c.ownCases), p.mostRuns(c.sharedCases)

	// A shared case does not tell its values apart, but the code that writes them does.
	switch {
	case len(c.writes) > 0 && len(c.sharedCases) > 0:
		return max(own, min(shared, p.mostRuns(c.writes)))
	case len(c.ownCases) > 0:
		return own
	}
	return max(shared, p.mostRuns(c.writes))
}

// evictionSites returns the code that runs when one of evictions is reached.
func (src *source) evictionSites(name string) ([]site, error) {
	if body, ok := src.functions[name]; ok {
		return []site{body}, nil
	}
	if c := src.constants[name]; c != nil && len(c.guarded) > 0 {
		return c.guarded, nil
	}
	return nil, fmt.Errorf("%s is neither a function nor a constant in a condition: update evictions in test/sim/coverage", name)
}

// countSubjects returns, for each operation and each eviction, how many schedules have reached it.
func (src *source) countSubjects(p profile) (map[string]int, error) {
	runs := map[string]int{}
	for _, name := range src.operations() {
		runs[name] = src.constants[name].applications(p)
	}

	for _, name := range evictions() {
		sites, err := src.evictionSites(name)
		if err != nil {
			return nil, err
		}
		runs[name] = p.mostRuns(sites)
	}
	return runs, nil
}
