package seeds

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// coveringJSON gives, by workload, the seeds that were chosen for the situations that they reach. Those that add
// the most come first. This command chooses up to 20 for one workload:
//
//	make simulate SEED=1 SCHEDULES=500 COVER=20
//
//go:embed covering.json
var coveringJSON []byte

// CI returns the seeds of CI.
func (w Workload) CI() []int {
	var covering map[string][]int
	if err := json.Unmarshal(coveringJSON, &covering); err != nil {
		panic(fmt.Sprint("covering.json: ", err))
	}
	seeds := append(w.Required(), covering[w.Name]...)
	slices.Sort(seeds)
	return slices.Compact(seeds)
}

// WriteCovering replaces the workload's seeds in the file covering.json at path.
func (w Workload) WriteCovering(path string, seeds []int) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var covering map[string][]int
	if err := json.Unmarshal(text, &covering); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	covering[w.Name] = seeds
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(covering)) {
		lines = append(lines, fmt.Sprintf("  %q: %s", name, strings.ReplaceAll(fmt.Sprint(covering[name]), " ", ", ")))
	}
	return os.WriteFile(path, []byte("{\n"+strings.Join(lines, ",\n")+"\n}\n"), 0o644)
}
