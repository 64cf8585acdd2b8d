package harness

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// Metric returns the value of a metric at node i, summed over all labels.
func (c *Cluster) Metric(i int, name string) (sum float64, err error) {
	return c.Node(i).Site().Metric(name)
}

// Metric returns the value of a metric, summed over all labels.
func (s Site) Metric(name string) (sum float64, err error) {
	code, body, err := s.Get("/metrics")
	if err != nil {
		return 0, err
	}
	if code != http.StatusOK {
		return 0, fmt.Errorf("metrics: status %d", code)
	}
	found := false
	for line := range strings.Lines(string(body)) {
		rest, ok := strings.CutPrefix(line, name)
		if !ok || rest[0] != ' ' && rest[0] != '{' {
			continue
		}
		fields := strings.Fields(rest)
		v, err := strconv.ParseFloat(fields[len(fields)-1], 64)
		if err != nil {
			return 0, fmt.Errorf("metric %s: %w", name, err)
		}
		sum, found = sum+v, true
	}
	if !found {
		return 0, fmt.Errorf("no metric %s", name)
	}
	return sum, nil
}
