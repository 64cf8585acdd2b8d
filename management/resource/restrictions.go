package resource

import (
	"net/http"
	"slices"

	"warren/fsm/meta"
)

// IsProtected reports whether a user has the tag protected, which keeps HTTP requests from changing or
// deleting it.
func IsProtected(v *meta.View, user string) bool {
	u := v.User(user)
	return u != nil && slices.Contains(u.Tags, "protected")
}

// errRouteDisabled returns the error of a route that the configuration has turned off. Tools match the first
// three words of its reason.
func errRouteDisabled(operation string) error {
	return &httpError{http.StatusMethodNotAllowed, "method_not_allowed", "Broker settings disallow " + operation}
}

// guardReplicaOps wraps a route that management.restrictions.quorum_queue_replica_operations turns off.
func guardReplicaOps(handle func(*request) (any, error)) func(*request) (any, error) {
	return func(q *request) (any, error) {
		if q.node.Restrictions().NoReplicaOperations {
			return nil, errRouteDisabled("replica operations")
		}
		return handle(q)
	}
}

// guardOperatorPolicy wraps a route that management.restrictions.operator_policy_changes turns off.
func guardOperatorPolicy(handle func(*request) (any, error)) func(*request) (any, error) {
	return func(q *request) (any, error) {
		if q.node.Restrictions().NoOperatorPolicyChanges {
			return nil, errRouteDisabled("operator policy changes")
		}
		return handle(q)
	}
}
