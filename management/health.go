package management

import (
	"net/http"

	"warren/management/api"
	"warren/management/diagnosis"
	"warren/management/resource"
)

// registerHealth adds the liveness and readiness probes. Both ports serve them, so that a client that
// exhausts the management port's connections cannot get a healthy node restarted.
func registerHealth(mux router, ready func() error) {
	// The liveness probe succeeds whenever the process responds.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		writeHealth(w, http.StatusOK, "ok", "")
	})
	// The readiness probe returns 503 with a reason while clients should use another node.
	// With standby=ok it ignores the cluster's role, so that rolling restarts work on a standby.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		err := ready()
		code := api.ReadinessOf(err)
		tolerated := code == api.CodePassive && r.URL.Query().Get("standby") == "ok"
		if err != nil && !tolerated {
			writeJSON(w, http.StatusServiceUnavailable, health{"failed", err.Error(), code})
			return
		}
		writeHealth(w, http.StatusOK, "ok", "")
	})
}

// health is a response in the format of RabbitMQ's health checks. Only the readiness probe adds a code.
type health struct {
	Status string            `json:"status"`
	Reason string            `json:"reason,omitempty"`
	Code   api.ReadinessCode `json:"code,omitempty"`
}

func writeHealth(w http.ResponseWriter, code int, status, reason string) {
	writeJSON(w, code, health{Status: status, Reason: reason})
}

// withOutageReport handles a request for the findings while the node cannot reach a majority. No login can be
// verified then, so the request fails, as all others do. It fails without waiting, and the response body
// contains the anonymous diagnosis.
func (s *Server) withOutageReport(resources http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == resource.FindingsPath {
			if report, majorityLost := s.source.API.Doctor.Outage(r.Context(), s.source.Metadata.View()); majorityLost && s.isStale(r) {
				w.Header().Set("Cache-Control", "no-cache")
				writeJSON(w, http.StatusServiceUnavailable, struct {
					Error  string `json:"error"`
					Reason string `json:"reason"`
					diagnosis.Report
				}{"service_unavailable", report.Headline.Text, report})
				return
			}
		}
		resources.ServeHTTP(w, r)
	})
}
