package management

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"warren/management/api"
	"warren/management/objects"
)

// scrapesMax limits concurrent scrapes; further ones get 503.
const scrapesMax = 4

// aggregatedEndpoint is RabbitMQ's name for the metrics that are sums over a node.
const aggregatedEndpoint = "aggregated"

// RunMetrics serves the metrics and the health checks alone on ln until ctx ends, and closes ln.
func RunMetrics(ctx context.Context, ln Port, source Source, version string, log *slog.Logger) error {
	return serve(ctx, ln, metricsHandler(source, version, log), writeTimeout, log)
}

func metricsHandler(source Source, version string, log *slog.Logger) http.Handler {
	mux := http.NewServeMux()
	registerHealth(mux, source.API.Status.Ready)
	authServer := &Server{source: source, log: log}
	registerMetrics(mux, authServer.metricsAuth(false), source, version)
	return mux
}

// metricsAuthorizer wraps the handler of a metrics route. totals is the handler for those who may see no name of a vhost
// or of its objects, and is nil if the route has nothing else.
type metricsAuthorizer func(all, totals http.Handler) http.HandlerFunc

// metricsAuth authorizes scrapes on the management port or the metrics port. If a login is required, passwords are
// accepted even if the API rejects them, as in RabbitMQ.
func (s *Server) metricsAuth(managementPort bool) metricsAuthorizer {
	return func(all, totals http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			restrictions := s.source.API.Restrictions()
			allNeedLogin := restrictions.MetricsLogin || managementPort && restrictions.ManagementMetricsLogin
			namesNeedLogin := allNeedLogin || managementPort && restrictions.MetricNamesLogin
			hasOpenTotals := !allNeedLogin && totals != nil

			switch {
			case isPublic(r):
				http.NotFound(w, r)
			case !namesNeedLogin:
				all.ServeHTTP(w, r)
			case hasOpenTotals && !s.isMonitor(r):
				totals.ServeHTTP(w, r)
			case hasOpenTotals || s.requireMonitor(w, r):
				all.ServeHTTP(w, r)
			}
		}
	}
}

// isMonitor is requireMonitor without a response.
func (s *Server) isMonitor(r *http.Request) bool {
	return r.Header.Get("Authorization") != "" && s.requireMonitor(unsentResponse{}, r)
}

// unsentResponse discards what is written to it.
type unsentResponse struct{}

func (unsentResponse) Header() http.Header         { return http.Header{} }
func (unsentResponse) Write(b []byte) (int, error) { return len(b), nil }
func (unsentResponse) WriteHeader(int)             {}

// requireMonitor reports whether the sender of a request may see all metrics. If not, it writes the error
// response.
func (s *Server) requireMonitor(w http.ResponseWriter, r *http.Request) bool {
	var o *operator
	if user, password, ok := r.BasicAuth(); ok {
		o = s.authByPassword(w, r, user, password)
	} else {
		o = s.authenticate(w, r)
	}
	if o != nil && !o.Has("monitoring") && !o.Has("administrator") {
		s.recordLoginFailure(r, o.Name, "metrics require the tag monitoring or administrator")
		writeUnauthorized(w, r, "Not monitor user")
		return false
	}
	return o != nil
}

// registerMetrics adds RabbitMQ's four metrics endpoints. The registries of the last three are built on first
// use, because most nodes never serve them.
func registerMetrics(mux router, authorize metricsAuthorizer, source Source, version string) {
	handle := func(path string, all http.HandlerFunc, totals http.Handler) {
		mux.Handle("GET "+path, authorize(all, totals))
	}
	aggregated, options := newRegistry(source, version, aggregatedEndpoint), promhttp.HandlerOpts{MaxRequestsInFlight: scrapesMax, Timeout: writeTimeout / 2}
	aggregatedHandler := promhttp.HandlerFor(aggregated, options)
	slots := make(chan struct{}, scrapesMax)
	perObjectRegistry := sync.OnceValue(func() *prometheus.Registry { return newRegistry(source, version, "per-object") })
	perObject := scrapeHandler(slots, func(w io.Writer, _ *http.Request) error {
		perObjectNames := objects.Names() // all other metrics stay sums over the node
		if err := writeFamilies(w, perObjectRegistry(), func(name string) bool { return !slices.Contains(perObjectNames, name) }); err != nil {
			return err
		}
		return objects.WriteAll(w, source.Metrics)
	})
	handle("/metrics/per-object", perObject, nil)
	handle("/metrics", func(w http.ResponseWriter, r *http.Request) {
		if source.API.Restrictions().PerObjectMetrics {
			perObject(w, r)
		} else {
			aggregatedHandler.ServeHTTP(w, r)
		}
	}, promhttp.HandlerFor(withoutNames(aggregated), options))
	detailedRegistry := nodeRegistry(source.Metrics, version, "detailed")
	handle("/metrics/detailed", func(w http.ResponseWriter, r *http.Request) {
		q, err := objects.ParseQuery(r.URL.Query())
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		scrapeHandler(slots, func(w io.Writer, _ *http.Request) error {
			if err := writeFamilies(w, detailedRegistry(), isIdentityMetric); err != nil {
				return err
			}
			return objects.WriteDetailed(w, source.Metrics, &q)
		})(w, r)
	}, nil)
	memoryRegistry := nodeRegistry(source.Metrics, version, "memory-breakdown")
	memory := scrapeHandler(slots, func(w io.Writer, _ *http.Request) error {
		f := source.Metrics.OwnFigures()
		writeMemory(w, &f)
		return writeFamilies(w, memoryRegistry(), isIdentityMetric)
	})
	handle("/metrics/memory-breakdown", memory, memory)
}

// withoutNames omits the metrics about single vhosts and their objects. Each of those has the label vhost.
func withoutNames(all prometheus.Gatherer) prometheus.GathererFunc {
	isVHost := func(l *dto.LabelPair) bool { return l.GetName() == "vhost" }
	namesVHost := func(m *dto.Metric) bool { return slices.ContainsFunc(m.GetLabel(), isVHost) }

	return func() ([]*dto.MetricFamily, error) {
		families, err := all.Gather()
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return slices.ContainsFunc(f.GetMetric(), namesVHost) }), err
	}
}

// newRegistry returns a registry with the metrics of the node, the Go runtime and the process, the latter
// under both Prometheus's and RabbitMQ's names.
func newRegistry(source Source, version, endpoint string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(
		newCollector(source.Metrics, version, endpoint), linkCollector{source.API.Links}, source.LastBackup.collector(),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{Namespace: "rabbitmq"}),
	)
	return r
}

// nodeRegistry returns a function that builds, once, a registry with only the node's metrics.
func nodeRegistry(source objects.Node, version, endpoint string) func() *prometheus.Registry {
	return sync.OnceValue(func() *prometheus.Registry {
		r := prometheus.NewRegistry()
		r.MustRegister(newCollector(source, version, endpoint))
		return r
	})
}

// isIdentityMetric reports whether a metric identifies the node or its build. Every endpoint includes these.
func isIdentityMetric(name string) bool {
	return name == "rabbitmq_identity_info" || name == "rabbitmq_build_info"
}

// scrapeHandler returns a handler that streams the metrics from write, or responds with 503 if no slot is
// free.
func scrapeHandler(slots chan struct{}, write func(io.Writer, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		default:
			http.Error(w, "too many concurrent scrapes; try again", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", string(expfmt.NewFormat(expfmt.TypeTextPlain)))
		_ = write(w, r) // fails only if the client disconnected
	}
}

// writeFamilies writes those metrics of a registry whose names include accepts.
func writeFamilies(w io.Writer, r *prometheus.Registry, include func(name string) bool) error {
	families, err := r.Gather()
	if err != nil {
		return err
	}
	var b bytes.Buffer
	for _, f := range families {
		if !include(f.GetName()) {
			continue
		}
		if _, err := expfmt.MetricFamilyToText(&b, f); err != nil {
			return err
		}
	}
	_, err = w.Write(b.Bytes())
	return err
}

// writeMemory writes the memory breakdown, in those of RabbitMQ's categories that apply.
func writeMemory(w io.Writer, f *api.NodeInfo) {
	use := f.MemoryUse()
	for _, m := range []struct {
		name, help string
		value      uint64
	}{
		{"binary_heap", "Memory used by message bodies", use.Bodies},
		{"other_ets_table", "Heap memory used by everything except message bodies", use.Tables},
		{"other_erlang_process", "Memory used by goroutine stacks", use.Stacks},
		{"other_system", "Memory used internally by the Go runtime", use.System},
		{"runtime_allocated_unused", "Heap memory that is allocated but unused", use.Unused},
	} {
		fmt.Fprintf(w, "# TYPE rabbitmq_memory_%s_bytes gauge\n# HELP rabbitmq_memory_%[1]s_bytes %[2]s\nrabbitmq_memory_%[1]s_bytes %[3]d\n", m.name, m.help, m.value)
	}
}
