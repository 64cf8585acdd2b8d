package management

import (
	"strconv"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"warren/management/api"
	"warren/management/link"
)

// linkCollector collects the metrics of the links that this node runs.
type linkCollector struct{ links api.Links }

// Describe implements prometheus.Collector. It sends nothing, so the registry checks the metrics at each
// scrape.
func (linkCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c linkCollector) Collect(out chan<- prometheus.Metric) {
	links := c.links.Local()
	shovels := map[string]float64{"starting": 0, "running": 0, "terminated": 0}
	federation := map[string]float64{"starting": 0, "running": 0, "error": 0}
	for i := range links {
		s := &links[i]
		switch {
		case link.IsShovel(s):
			shovels[link.ShovelState(s)]++
		case link.IsFederation(s):
			federation[link.FederationState(s)]++
		}
		collectLink(out, s)
	}
	for status, n := range shovels {
		out <- newConstMetric("rabbitmq_shovel_dynamic", "Dynamic shovels on this node", gauge, n, prometheus.Labels{"status": status})
	}
	for status, n := range federation {
		out <- newConstMetric("rabbitmq_federation_links", "Federation links on this node", gauge, n, prometheus.Labels{"status": status})
	}
}

func collectLink(out chan<- prometheus.Metric, s *api.LinkStatus) {
	// Clients choose the names of queues. Invalid UTF-8 in a label would fail the whole scrape.
	label := func(name string) string {
		if utf8.ValidString(name) {
			return name
		}
		return strconv.Quote(name)
	}
	labels := prometheus.Labels{"kind": s.ID.Kind, "vhost": label(s.ID.VHost), "link": label(s.ID.Name), "upstream": label(s.ID.Upstream)}
	p := &s.Progress
	out <- newConstMetric("warren_link_up", "1 if both ends of the link are connected", gauge, boolToFloat(s.State == api.LinkRunning), labels)
	out <- newConstMetric("warren_link_messages_forwarded_total", "Messages that the destination has taken", counter, float64(p.Forwarded), labels)
	out <- newConstMetric("warren_link_messages_pending", "Messages received from the source that the destination has not taken yet", gauge, float64(p.Pending), labels)
	out <- newConstMetric("warren_link_oldest_pending_age_seconds", "Time for which the oldest pending message has waited, or 0", gauge, link.OldestAge(s), labels)
	if p.Backlog >= 0 {
		out <- newConstMetric("warren_link_messages_backlog", "Messages that wait at the source, if known", gauge, float64(p.Backlog), labels)
	}
}
