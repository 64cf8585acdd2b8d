package contract

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	sampleLine = regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})? \S+$`)
	labelName  = regexp.MustCompile(`([a-zA-Z_][a-zA-Z0-9_]*)="(?:[^"\\]|\\.)*"`)
	// ignoredMetrics matches metrics about Erlang, RabbitMQ's storage and its Raft library, which are not
	// part of the contract.
	ignoredMetrics = regexp.MustCompile(`_(erlang|raft|io|schema_db|msg_store|queue_index|stream)_|_reductions_total$|_(count|sum|bucket)$`)
)

// shapeOfMetrics returns the names, types and labels of the metrics in a Prometheus response.
func shapeOfMetrics(body string) (all fields) {
	types, found := map[string]string{}, map[string]string{}
	for line := range strings.Lines(body) {
		line = strings.TrimSpace(line)
		if declaration, ok := strings.CutPrefix(line, "# TYPE "); ok {
			name, kind, _ := strings.Cut(declaration, " ")
			types[name] = kind
		}
		m := sampleLine.FindStringSubmatch(line)
		if m == nil || !strings.HasPrefix(m[1], "rabbitmq_") || ignoredMetrics.MatchString(m[1]) {
			continue
		}
		var labels []string
		for _, l := range labelName.FindAllStringSubmatch(m[2], -1) {
			labels = append(labels, l[1])
		}
		slices.Sort(labels)
		found[m[1]] = types[m[1]] + "{" + strings.Join(labels, ",") + "}"
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		all = append(all, field{name, found[name]})
	}
	return all
}
