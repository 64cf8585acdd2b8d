package api

import "time"

// Restrictions limit what a node's HTTP ports allow. The zero value restricts nothing.
type Restrictions struct {
	// MetricsLogin serves metrics, on any port, only to users with the tag monitoring or
	// administrator. ManagementMetricsLogin does so on the management port alone.
	MetricsLogin, ManagementMetricsLogin bool
	// PerObjectMetrics serves the content of /metrics/per-object at /metrics, instead of the sums.
	PerObjectMetrics bool
	// NoPasswords disables password authentication, except for the metrics.
	NoPasswords bool
	// SessionTimeout is the lifetime of a web UI session from its login, regardless of activity.
	SessionTimeout time.Duration
	// NoOperatorPolicyChanges and NoReplicaOperations deny these operations to every user.
	NoOperatorPolicyChanges, NoReplicaOperations bool
	// JSONExtension refuses an uploaded definitions file whose name does not end in .json.
	JSONExtension bool
	// HideAllow sends the header Allow only with the status 405.
	HideAllow bool
	// Headers are added to every response of the management port, by their names.
	Headers map[string]string
}
