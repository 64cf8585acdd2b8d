package past

import (
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestServesDuringTCPBackoff(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var record Record
		healthy, noFaults := []Condition{0, Healthy, Healthy}, map[Link]Fault{}
		start := time.Now()
		record.AddEvent("all is well", healthy, noFaults)
		time.Sleep(10 * time.Second)
		record.AddBackoff(1, time.Now().Add(3*time.Second))
		time.Sleep(10 * time.Second)
		at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
		for _, c := range []struct {
			node, from, to int
			serves         bool
		}{{1, 1, 9, true}, {1, 1, 11, false}, {1, 11, 12, false}, {1, 12, 15, false}, {1, 14, 15, true}, {2, 11, 12, true}} {
			if got := record.Serves(c.node, at(c.from), at(c.to)); got != c.serves {
				t.Errorf("Serves(node %d, %ds, %ds) = %v, want %v", c.node, c.from, c.to, got, c.serves)
			}
		}
	})
}
