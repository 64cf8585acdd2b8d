package api

import "time"

// Restrictions limit what a node's HTTP ports allow. The zero value restricts nothing.
type Restrictions struct {
	// MetricsLogin restricts the metrics on every port to users with the monitoring or administrator tag.
	// ManagementMetricsLogin does the same for the management port only.
	MetricsLogin, ManagementMetricsLogin bool
	// MetricNamesLogin makes the management port serve only totals without such a login.
	MetricNamesLogin bool
	// PerObjectMetrics serves the content of /metrics/per-object at /metrics, instead of the sums.
	PerObjectMetrics bool
	// NoPasswords disables password authentication, except for the metrics.
	NoPasswords bool
	// SessionTimeout is the lifetime of a web UI session from its login, regardless of activity.
	SessionTimeout time.Duration
	// NoOperatorPolicyChanges and NoReplicaOperations deny these operations to every user.
	NoOperatorPolicyChanges, NoReplicaOperations bool
	// JSONExtension requires the name of an uploaded definitions file to end in .json.
	JSONExtension bool
	// HideAllow omits the Allow header from all responses except those with status 405.
	HideAllow bool
	// Headers holds the HTTP headers that are added to every response on the management port.
	Headers map[string]string
}
