package api

import "strings"

// StandbyFeedPath is the route from which a standby copies its primary.
const StandbyFeedPath = "/api/warren/standby/feed"

// The lasting values of Standby.Role. A promotion and a handover pass through others.
const (
	RolePrimary    = "primary"
	RoleStandby    = "standby"
	RoleSuperseded = "superseded" // a former primary whose standby was promoted
)

// Standby is a cluster's role in standby replication, with its progress.
type Standby struct {
	Role string `json:"role"`
	// Peer has the URLs of the other cluster, without credentials.
	Peer []string `json:"peer"`
	// PointMs is the replication point: the time up to which the standby has the primary's state. It is 0
	// during the first copy, and remains after a promotion.
	PointMs int64 `json:"replication_point_ms"`
	// LagSeconds is the age of that point, or else of the first copy.
	LagSeconds float64 `json:"lag_seconds"`
	// LagBytes is what a long round still has to copy, and otherwise the size of the last round's messages.
	LagBytes int64  `json:"lag_bytes"`
	Problem  string `json:"problem,omitempty"`
}

// IsPassive reports whether the cluster refuses clients. s may be nil.
func (s *Standby) IsPassive() bool { return s != nil && s.Role != RolePrimary }

// StandbyFollow is a request to become a standby.
type StandbyFollow struct {
	URLs      []string // with credentials
	AllowHTTP bool
	Discard   bool
}

// Passive begins the readiness error of a node that would be ready if its cluster were a primary.
const Passive = "the node runs, but serves no clients"

// IsPassiveError reports whether a readiness error, which may have arrived as text, is Passive.
func IsPassiveError(err error) bool { return err != nil && strings.Contains(err.Error(), Passive) }
