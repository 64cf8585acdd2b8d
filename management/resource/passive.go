package resource

import (
	"net/http"
	"slices"
	"strings"
)

// passivePaths are the prefixes of the routes that change neither definitions nor messages, whatever their method.
var passivePaths = []string{
	"/api/auth/attempts/", "/api/connections/", "/api/login", "/api/reset", "/api/warren/moves/", "/api/warren/nodes/", "/api/warren/policies/preview",
	"/api/warren/definitions/preview", "/api/warren/acceptances",
}

// checkRole refuses a change on a passive cluster, before the route can begin any part of it.
func (q *request) checkRole(rt *route) error {
	refusal := q.view.PassiveError()
	if refusal == nil || isRead(q.Request) {
		return nil
	}
	_, path, _ := strings.Cut(rt.pattern, " ")
	if slices.ContainsFunc(passivePaths, func(prefix string) bool { return strings.HasPrefix(path, prefix) }) {
		return nil
	}
	return &httpError{http.StatusServiceUnavailable, "service_unavailable", refusal.Text}
}
