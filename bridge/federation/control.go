package federation

import (
	"context"
	"time"

	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/uri"
)

// controlConn chooses the connection for a running link's requests to its upstream. A response follows all
// deliveries that were sent before it, so a request on a congested connection would read the whole
// prefetch into memory. The link then opens a second connection, and keeps it for the rest of the run.
type controlConn struct {
	host         bridge.Host
	primary      *pump.Ends
	secondary    *pump.Ends // has no destination
	cancel       context.CancelFunc
	dialFailedAt time.Time
}

// chooseEnds returns the connections to use for the next requests. It falls back to the primary ones if the
// upstream refuses a second connection. It is called on every metadata change, so it retries a failed dial
// only after checkInterval.
func (c *controlConn) chooseEnds(ctx context.Context) *pump.Ends {
	if c.secondary != nil {
		return c.secondary
	}
	if !c.primary.Source.Congested() || time.Since(c.dialFailedAt) < checkInterval {
		return c.primary
	}
	connCtx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // permits an orderly close
	defer context.AfterFunc(ctx, cancel)()
	conn, address, err := c.host.Dial(connCtx, []uri.URI{c.primary.SourceURI})
	if err != nil {
		cancel()
		c.dialFailedAt = time.Now()
		return c.primary
	}
	c.secondary, c.cancel = &pump.Ends{Source: conn, SourceURI: address}, cancel
	return c.secondary
}

func (c *controlConn) close() {
	if c.secondary != nil {
		c.secondary.Close()
		c.cancel()
	}
}
