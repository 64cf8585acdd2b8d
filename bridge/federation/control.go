package federation

import (
	"context"
	"time"

	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/uri"
)

// control chooses the connection for a running link's requests to its upstream. A response follows all
// deliveries that were sent before it, so a request on a congested connection would read the whole
// prefetch into memory. The link then opens a second connection, and keeps it for the rest of the run.
type control struct {
	host    bridge.Host
	pumping *pump.Ends
	spare   *pump.Ends // has no destination
	cancel  context.CancelFunc
	failed  time.Time // the end of the last failed dial
}

// ends returns the ends for the next requests. They are the pump's if the upstream refuses a second connection.
// Every change of the metadata leads to a call, so a failed dial is repeated only after checkEvery.
func (c *control) ends(ctx context.Context) *pump.Ends {
	if c.spare != nil {
		return c.spare
	}
	if !c.pumping.Source.Congested() || time.Since(c.failed) < checkEvery {
		return c.pumping
	}
	life, cancel := context.WithCancel(context.WithoutCancel(ctx)) // permits an orderly close
	defer context.AfterFunc(ctx, cancel)()
	conn, address, err := c.host.Dial(life, []uri.URI{c.pumping.SourceURI})
	if err != nil {
		cancel()
		c.failed = time.Now()
		return c.pumping
	}
	c.spare, c.cancel = &pump.Ends{Source: conn, SourceURI: address}, cancel
	return c.spare
}

func (c *control) close() {
	if c.spare != nil {
		c.spare.Close()
		c.cancel()
	}
}
