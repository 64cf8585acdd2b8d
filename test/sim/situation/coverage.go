package situation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	queueops "warren/test/sim/queue/ops"
	"warren/test/sim/schedule"
)

const (
	// detailedFrom is the number of schedules from which a report names what is missing.
	detailedFrom = 100
	// featuresShown bounds the features that a report names for each kind of event.
	featuresShown = 20
)

// Coverage collects the situations of a search. It is safe for concurrent use.
type Coverage struct {
	mu      sync.Mutex
	steps   map[string]int   // by feature, the number of steps that have it
	reached map[int][]string // by seed
}

// NewCoverage returns the coverage of a search that has not begun.
func NewCoverage() *Coverage { return &Coverage{steps: map[string]int{}, reached: map[int][]string{}} }

// Add records the situations that a schedule has reached. A mixed schedule is left out, because the searches of
// the other workloads cover their features.
func (c *Coverage) Add(s *schedule.Schedule, situations []string) {
	if len(s.Workloads()) > 1 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reached[int(s.Seed)] = situations
	for _, step := range s.Steps {
		for _, feature := range FeaturesOfStep(s, step) {
			c.steps[feature]++
		}
	}
}

// Possible returns each feature of the schedules during each kind of event, with the most used features first.
// It omits moves if no step asks for one.
func (c *Coverage) Possible() (situations []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	features := slices.Sorted(maps.Keys(c.steps))
	slices.SortStableFunc(features, func(a, b string) int { return c.steps[b] - c.steps[a] })
	for _, k := range kinds {
		if k == Move && c.steps[string(queueops.MoveQueue)] == 0 {
			continue
		}
		for _, feature := range features {
			situations = append(situations, name(feature, k))
		}
	}
	return situations
}

// missed returns the possible situations that no schedule has reached, and the number of schedules.
func (c *Coverage) missed() (situations []string, schedules int) {
	situations = c.Possible()

	c.mu.Lock()
	defer c.mu.Unlock()
	reached := map[string]bool{}
	for _, ofSeed := range c.reached {
		for _, s := range ofSeed {
			reached[s] = true
		}
	}
	return slices.DeleteFunc(situations, func(s string) bool { return reached[s] }), len(c.reached)
}

// Report counts the situations that the search has reached. After a long search, it also names the others.
func (c *Coverage) Report() string {
	possible := len(c.Possible())
	missed, schedules := c.missed()
	report := fmt.Sprintf("reached %d of %d situations\n", possible-len(missed), possible)
	for _, state := range states {
		report += c.describeState(state)
	}
	if schedules < detailedFrom {
		return report
	}
	byKind := map[Kind][]string{}
	for _, s := range missed {
		feature, k, _ := strings.Cut(s, separator)
		byKind[Kind(k)] = append(byKind[Kind(k)], feature)
	}
	for _, k := range kinds {
		features := byKind[k]
		if len(features) > featuresShown {
			features = append(features[:featuresShown], fmt.Sprintf("and %d more", len(features)-featuresShown))
		}
		if len(features) > 0 {
			report += fmt.Sprintf("    never during %s: %s\n", k, strings.Join(features, ", "))
		}
	}
	return report
}

// Count returns how many schedules have reached a situation.
func (c *Coverage) Count(situation string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, situations := range c.reached {
		if slices.Contains(situations, situation) {
			n++
		}
	}
	return n
}

// describeState returns a line that counts the schedules with a state, or "" if there are none.
func (c *Coverage) describeState(state string) string {
	if c.Count(state) == 0 {
		return ""
	}
	var counts []string
	for _, k := range kinds {
		counts = append(counts, fmt.Sprintf("%s %d", k, c.Count(name(state, k))))
	}
	return fmt.Sprintf("    %d schedules had %s; during %s\n", c.Count(state), state, strings.Join(counts, ", "))
}
