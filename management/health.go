package management

import (
	"net/http"

	"warren/management/diagnosis"
	"warren/management/resource"
)

// registerHealth has what supervisors ask. Both ports have it: whoever holds all connections of
// the one for people must not have a node ended that is well.
func registerHealth(mux router, ready func() error) {
	// That the process is alive, and nothing more.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		writeHealth(w, http.StatusOK, "ok", "")
	})
	// 503 and the reason until the node can serve all its groups.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := ready(); err != nil {
			writeHealth(w, http.StatusServiceUnavailable, "failed", err.Error())
			return
		}
		writeHealth(w, http.StatusOK, "ok", "")
	})
}

// writeHealth answers in the form of RabbitMQ's health checks.
func writeHealth(w http.ResponseWriter, code int, status, reason string) {
	writeJSON(w, code, struct {
		Status string `json:"status"`
		Reason string `json:"reason,omitempty"`
	}{status, reason})
}

// withOutage answers a request for the findings while the node reaches no majority. No login can be verified
// then, so the request is refused like any other, but at once, and the body has the anonymous diagnosis.
func (s *Server) withOutage(resources http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == resource.FindingsPath {
			if report, lost := s.source.API.Doctor.Outage(r.Context(), s.source.Metadata.View()); lost && s.isStale(r) {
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
