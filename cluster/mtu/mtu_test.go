package mtu

import (
	"context"
	"errors"
	"testing"
	"time"

	"warren/cluster/await"
	"warren/internal/simtime"
)

func TestOnlyLossOfAllLargePacketsIsFound(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		handshake time.Duration
		echoes    []time.Duration // of each connection; further ones fail to open
		want      bool
	}{
		"healthy":        {time.Millisecond, []time.Duration{time.Millisecond}, false},
		"wrong MTU":      {time.Millisecond, []time.Duration{never, never, never, never, never, never}, true},
		"random loss":    {time.Millisecond, []time.Duration{never, never, never, 400 * time.Millisecond, never, never}, false},
		"slow peer":      {time.Second, []time.Duration{4 * time.Second, never, never, never, never, never}, false},
		"peer goes away": {time.Millisecond, []time.Duration{never, never}, false},
	} {
		simtime.Test(t, func(t *testing.T) {
			checker := Checker{Connect: func(ctx context.Context, _ string) (Echo, error) {
				if !await.For(ctx, c.handshake) || len(c.echoes) == 0 {
					return nil, errors.New("no connection")
				}
				delay := c.echoes[0]
				c.echoes = c.echoes[1:]
				return func(ctx context.Context, _ []byte) { await.For(ctx, delay) }, nil
			}}
			got := checker.check(t.Context(), "peer")
			if got != c.want {
				t.Errorf("%s: drops large packets: %v", name, got)
			}
		})
	}
}
