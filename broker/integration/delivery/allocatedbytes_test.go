//go:build !race

package delivery

import (
	"testing"

	"warren/broker/brokertest"
	"warren/internal/costtest"
)

// A message is copied into the log and into two frames of the test lane, which takes 3.5 times its size. The
// race detector would add most of what the pools save, because it makes them drop items.
func TestAllocatedBytesPerMessage(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const rounds = 300
		round := newMessageRound(t)
		allocated := costtest.AllocatedBytes(func() {
			for range rounds {
				round()
			}
		})
		if n := float64(allocated) / (rounds * roundMessages * roundBodyBytes); n > 6.5 {
			t.Errorf("allocated %.1f times the message size, want at most 6.5", n)
		}
	})
}
