package management

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"warren/internal/doctest"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/management/objects"
	"warren/mq"
)

// The page is rendered from scrapes of a fake node, because the exposition is the one place that has the
// name, type, labels and help text of every metric. Package node compares it with a real node.
func TestReferenceIsCurrent(t *testing.T) {
	r := newMetricsReference(t)
	page, err := template.New("metrics.tmpl").Funcs(template.FuncMap{
		"identity":        func() string { return metricsTable(r.identity) },
		"memoryBreakdown": func() string { return metricsTable(r.scrape("/metrics/memory-breakdown")) },
		"aggregated":      r.aggregatedTable, "perObject": r.perObjectTable, "families": r.familyTables, "memoryOwners": memoryOwnersTable,
	}).ParseFiles("testdata/metrics.tmpl")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	b.WriteString(doctest.Header("management/metrics.go, management/objects or management/testdata/metrics.tmpl"))
	if err := page.Execute(&b, nil); err != nil {
		t.Fatal(err)
	}
	for reason := mq.Removal(0); reason.Valid(); reason++ {
		if !strings.Contains(b.String(), "\n| `"+reason.String()+"` |") {
			t.Errorf("testdata/metrics.tmpl lacks the removal reason %s", reason)
		}
	}
	doctest.Generated(t, "docs/reference/metrics.md", b.String())
}

// fullNode has a value for every metric, including the optional ones.
type fullNode struct{ *managementtest.Node }

func (fullNode) OwnFigures() api.NodeInfo {
	return api.NodeInfo{
		Stats:     api.Stats{Groups: []api.GroupStats{{}}, LeaderReachable: map[uint64]bool{0: true}, Removed: &mq.Removals{}},
		Listeners: []api.Listener{{Certificates: []api.Certificate{{}}}}, Scheduler: &api.Scheduler{}, Logins: &api.Logins{},
		Protections: api.Protections{Engaged: map[string]uint64{"backstop": 0}, FlowWaits: map[string]uint64{"rejects": 0}},
		DiskIO:      &api.DiskIO{Kinds: map[string]api.BackgroundWrites{"bodies": {}}},
		Disk:        api.DiskOutlook{SecondsLeft: new(int64(1))}, Blocking: api.Blocking{Quotas: []api.Quota{{VHost: "/"}}},
		Budget: []api.BudgetAccount{{Limit: 1}}, Standby: &api.Standby{Role: api.RoleStandby, Standbys: []api.OtherCluster{{ID: "west"}}},
	}
}

func (fullNode) LocalShares(ids []mq.QueueID) []api.StreamShare {
	return []api.StreamShare{{ID: ids[0], Replica: &mq.StreamStats{Next: 1}, Slowest: new(uint64(0))}}
}

// scrapedMetric is a metric as the page shows it.
type scrapedMetric struct{ kind, labels, help string }

type metricsReference struct {
	t        *testing.T
	handler  http.Handler
	identity map[string]scrapedMetric // the metrics that every endpoint has
	unlisted map[string]scrapedMetric // the aggregated metrics that no section has listed yet
}

func newMetricsReference(t *testing.T) *metricsReference {
	n := managementtest.SampleNode()
	n.DeclareStream("events")
	n.LedQueues = []api.LedQueue{{VHost: "/", Name: "orders", Paused: true, DeliveryRate: 1, Removals: api.Removals{Removed: mq.Removals{1}}}}
	n.LedQueues[0].Messages.Publish, n.LedQueues[0].Backlog = 1, &api.Backlog{Trend: api.Steady}
	n.LedQueues[0].Waits.Observe(1)
	n.OpenConnections = []api.Connection{{SendPend: new(0)}}
	n.OpenChannels = []api.Channel{{Uncommitted: new(0), AcksUncommitted: new(0), Messages: mq.MessageStats{Publish: 1, Deliver: 1}}}
	n.Links.All = []api.LinkStatus{{ID: api.LinkID{Kind: "shovel", VHost: "/", Name: "s", Upstream: "u"}}}
	source := newSource(n)
	source.Metrics = fullNode{n}
	r := &metricsReference{t: t, handler: metricsHandler(source, "0.1.0", slog.New(slog.DiscardHandler))}
	r.identity = r.scrape("/metrics/detailed")
	r.unlisted = r.scrape("/metrics")
	return r
}

// scrape returns the metrics of an endpoint, without r.identity. It also omits the process metrics, which
// depend on the operating system: the template lists them.
func (r *metricsReference) scrape(path string) map[string]scrapedMetric {
	w := httptest.NewRecorder()
	r.handler.ServeHTTP(w, httptest.NewRequestWithContext(r.t.Context(), http.MethodGet, path, nil))
	text, metrics := w.Body.String(), map[string]scrapedMetric{}
	labelName := regexp.MustCompile(`[{,](\w+)="`)
	for _, match := range regexp.MustCompile(`(?m)^# TYPE (\w+) (\w+)$`).FindAllStringSubmatch(text, -1) {
		name, kind := match[1], match[2]
		if _, listed := r.identity[name]; listed || strings.HasPrefix(strings.TrimPrefix(name, "rabbitmq_"), "process_") {
			continue
		}
		_, help, _ := strings.Cut(text, "# HELP "+name+" ")
		help, _, _ = strings.Cut(help, "\n")
		help, _, _ = strings.Cut(help, ". ") // the Go collector has several sentences
		sample := regexp.MustCompile(`(?m)^` + name + `(_bucket)?[{ ].*`).FindString(text)
		if sample == "" {
			r.t.Errorf("%s has no sample, so its labels are unknown: give the fake node a value for it", name)
		}
		var labels []string
		for _, label := range labelName.FindAllStringSubmatch(sample, -1) {
			labels = append(labels, "`"+label[1]+"`")
		}
		metrics[name] = scrapedMetric{kind, strings.Join(labels, ", "), strings.TrimSuffix(help, ".")}
	}
	return metrics
}

func metricsTable(metrics map[string]scrapedMetric) string {
	out := "| Metric | Type | Labels | Description |\n|---|---|---|---|\n"
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		out += fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, metrics[name].kind, metrics[name].labels, metrics[name].help)
	}
	return strings.ReplaceAll(out, "|  |", "| |")
}

// aggregatedTable lists the metrics that match a pattern, unless an earlier section has listed them.
func (r *metricsReference) aggregatedTable(pattern string) string {
	section, matches := map[string]scrapedMetric{}, regexp.MustCompile(pattern).MatchString
	for name, m := range r.unlisted {
		if matches(name) {
			section[name] = m
			delete(r.unlisted, name)
		}
	}
	return metricsTable(section)
}

func (r *metricsReference) perObjectTable() string {
	metrics, sums := r.scrape("/metrics/per-object"), r.scrape("/metrics")
	maps.DeleteFunc(metrics, func(name string, m scrapedMetric) bool { return sums[name] == m })
	return metricsTable(metrics)
}

func (r *metricsReference) familyTables() (out string) {
	for _, family := range objects.Families() {
		out += "\n### `" + family + "`\n\n" + metricsTable(r.scrape("/metrics/detailed?family="+family))
	}
	return out
}

func memoryOwnersTable() string {
	out := "| Owner | Memory used for |\n|---|---|\n"
	for _, o := range new(api.NodeInfo).MemoryOwners() {
		out += fmt.Sprintf("| `%s` | %s |\n", o.Name, o.What)
	}
	return out
}
