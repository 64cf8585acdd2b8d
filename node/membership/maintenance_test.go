package membership

import (
	"context"
	"testing"
	"time"

	"warren/internal/simtime"
)

// A concurrent Apply can take seconds to transfer leaderships when another node is down. A caller that waits
// for it must return when its context ends.
func TestApplyStopsWaitingWhenContextEnds(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m := &Maintenance{applySem: make(chan struct{}, 1)}
		m.applySem <- struct{}{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m.Apply(ctx)
	})
}
