package listener

import (
	"warren/management/api"
)

// HTTPOptions configures a node's HTTP listeners. The zero value of each field selects its default.
type HTTPOptions struct {
	// PathPrefix, Origins, PreflightSeconds and BodyBytesMax apply to all management ports, and MetricsPath
	// applies to all metrics ports; see api.HTTPPort.
	PathPrefix, MetricsPath string
	Origins                 []string
	PreflightSeconds        *int
	BodyBytesMax            int
	// These hold the remaining options of each port. The public port uses those of Management.
	Management, ManagementTLS, Metrics, MetricsTLS api.HTTPPort
}

// Port returns the options of a port, with or without TLS.
func (o *HTTPOptions) Port(use Use, secure bool) (p api.HTTPPort) {
	switch use {
	case HTTP, PublicHTTP:
		p = o.Management
		if secure {
			p = o.ManagementTLS
		}
		p.PathPrefix, p.Origins, p.PreflightSeconds, p.BodyBytesMax = o.PathPrefix, o.Origins, o.PreflightSeconds, o.BodyBytesMax
	case Metrics:
		p = o.Metrics
		if secure {
			p = o.MetricsTLS
		}
		p.MetricsPath = o.MetricsPath
	}
	return p
}
