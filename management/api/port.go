package api

import (
	"context"
	"time"
)

// HTTPPort configures an HTTP listener. The zero value of each field selects its default.
type HTTPPort struct {
	// PathPrefix is an additional path under which the web UI and the API are served, such as /rabbitmq.
	PathPrefix string
	// MetricsPath is an additional path for the metrics.
	MetricsPath string
	// Origins are the CORS origins that may use the API; * allows all.
	Origins []string
	// PreflightSeconds is how long browsers may cache a preflight response.
	PreflightSeconds *int
	// BodyBytesMax bounds the body of a request to RabbitMQ's API.
	BodyBytesMax int
	// ConnectionsMax limits the open connections.
	ConnectionsMax int
	// RequestsMax is the number of requests after which a connection is closed.
	RequestsMax int
	// NoCompression disables gzip.
	NoCompression bool
	// RequestTimeout is how long a connection may take to send the headers of its next request.
	RequestTimeout time.Duration
	// IdleTimeout and InactivityTimeout both limit a pause within a request body.
	IdleTimeout, InactivityTimeout time.Duration
}

type portKey struct{}

// WithPort returns a copy of ctx that carries the configuration of the listener that received a request.
func WithPort(ctx context.Context, p *HTTPPort) context.Context {
	return context.WithValue(ctx, portKey{}, p)
}

// PortOf returns the configuration that WithPort stored in ctx, or the default configuration.
func PortOf(ctx context.Context) *HTTPPort {
	if p, ok := ctx.Value(portKey{}).(*HTTPPort); ok {
		return p
	}
	return &HTTPPort{}
}

// Pause returns the longest pause allowed within a request body: the shorter of IdleTimeout and
// InactivityTimeout, or 0 if neither is set.
func (p *HTTPPort) Pause() time.Duration {
	if p.IdleTimeout == 0 || p.InactivityTimeout == 0 {
		return max(p.IdleTimeout, p.InactivityTimeout)
	}
	return min(p.IdleTimeout, p.InactivityTimeout)
}

// PageHeader marks the requests of the web UI. Its value is the scheme of the web UI's URL.
const PageHeader = "Warren-Page"
