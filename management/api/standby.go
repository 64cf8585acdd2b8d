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
	// IncompleteSinceMs replaces PointMs while a standby that was short of disk space catches up. The standby may
	// lack any message that the primary has received, moved or dead-lettered since then.
	IncompleteSinceMs int64 `json:"incomplete_since_ms,omitempty"`
	// LagSeconds is the age of that point, or else of the first copy.
	LagSeconds float64 `json:"lag_seconds"`
	// LagBytes is what a long round still has to copy, and otherwise the size of the last round's messages.
	LagBytes int64  `json:"lag_bytes"`
	Problem  string `json:"problem,omitempty"`

	PeerID string `json:"peer_id,omitempty"` // the cluster ID of Peer, if it is known
	// Learned has further URLs at which that cluster has answered.
	Learned []string `json:"learned,omitempty"`
	// Unreachable describes the running nodes of the primary to which no URL leads.
	Unreachable []string `json:"unreachable,omitempty"`
	Test        bool     `json:"test,omitempty"`     // this primary is a standby that was promoted for a test
	Unpaired    bool     `json:"unpaired,omitempty"` // this standby has no primary
	// Diverged means that this standby has stopped, because the other cluster does not continue its data.
	Diverged bool `json:"diverged,omitempty"`

	Standbys []OtherCluster `json:"standbys,omitempty"`
	// OtherPrimaries are former primaries and standbys of this cluster that serve clients too, or may do so.
	OtherPrimaries []OtherCluster `json:"other_primaries,omitempty"`
}

// OtherCluster is what a primary knows of another cluster.
type OtherCluster struct {
	ID   string   `json:"id"`
	URLs []string `json:"urls,omitempty"`
	// LagSeconds is the lag in a standby's last report, plus the age of that report once the next is overdue.
	LagSeconds float64 `json:"lag_seconds"`
	FirstCopy  bool    `json:"first_copy,omitempty"` // a standby has no replication point yet
	Diverged   bool    `json:"diverged,omitempty"`   // as in Standby
	Problem    string  `json:"problem,omitempty"`
}

// Label returns the ID and the URLs.
func (c OtherCluster) Label() string {
	if len(c.URLs) == 0 {
		return c.ID
	}
	return c.ID + " (" + strings.Join(c.URLs, " ") + ")"
}

// IsPassive reports whether the cluster refuses clients. s may be nil.
func (s *Standby) IsPassive() bool { return s != nil && s.Role != RolePrimary }

// StandbyFollow is a request to become a standby.
type StandbyFollow struct {
	URLs      []string // with credentials
	AllowHTTP bool
	Discard   bool
}

// StandbyPromote is a request to become a primary.
type StandbyPromote struct {
	Force bool
	Test  bool // leave the primary alone, and run no links
}

// StandbyHandover is a request to exchange roles with the standby.
type StandbyHandover struct {
	URLs    []string // if any, they replace those that the standby gives for itself
	Discard bool     // delete the messages of transient queues
	Force   bool     // do not check that the standby can serve
}

// Passive begins the readiness error of a node that would be ready if its cluster were a primary.
const Passive = "the node runs, but serves no clients"

// PassiveHeader marks the responses of the feed, including refused logins, while the cluster serves no clients.
const PassiveHeader = "Warren-Passive"
