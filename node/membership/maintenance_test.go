package membership

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Leadership transfers take seconds when another node is down.
func TestApplyStopsWaitingWhenContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Maintenance{applySem: make(chan struct{}, 1)}
		m.applySem <- struct{}{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m.Apply(ctx)
	})
}
