package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"warren/management/api"
)

// Site is a client for a node's HTTP API.
type Site struct {
	URL string // without a path
	Web *http.Client
}

// AsGuest returns a client that logs in.
func (s Site) AsGuest() Site {
	s.URL = strings.Replace(s.URL, "://", "://guest:guest@", 1)
	return s
}

// Get sends a GET request and returns the status code and body.
func (s Site) Get(path string) (code int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout) // must work after the test's context is canceled
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL+path, nil)
	if err != nil {
		return 0, nil, err
	}
	resp, err := s.Web.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	return resp.StatusCode, body, err
}

// Readiness returns the node's response to /readyz.
func (s Site) Readiness() (code int, reason string, err error) {
	code, body, err := s.Get("/readyz")
	return code, strings.TrimSpace(string(body)), err
}

// Status returns the cluster status reported by the node.
func (s Site) Status() (api.Status, error) {
	var st api.Status
	code, body, err := s.Get("/api/warren/status")
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("status %d: %s", code, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &st)
	}
	return st, err
}

// HealthProblem describes why a cluster is unhealthy. It returns "" if all nodes are ready, see each other
// alive and know a leader for every group.
func HealthProblem(nodes []Site) string {
	for i, n := range nodes {
		if code, reason, err := n.Readiness(); err != nil || code != http.StatusOK {
			return fmt.Sprintf("node%d is not ready: %d %s %v", i+1, code, reason, err)
		}
	}
	for i, n := range nodes {
		st, err := n.Status()
		if err != nil {
			return fmt.Sprintf("node%d: %v", i+1, err)
		}
		for _, m := range st.Members {
			if !m.Alive {
				return fmt.Sprintf("node%d reports that %s is down", i+1, m.Name)
			}
		}
		for _, g := range st.Groups {
			if g.Leader == "" {
				return fmt.Sprintf("node%d knows no leader of group %d", i+1, g.ID)
			}
		}
	}
	return ""
}
