package streamgroup

import (
	"fmt"
	"testing"
	"time"

	"warren/frontend/stream/wire"
)

// Raft alone notifies a follower of the last commit only after 500 ms or more.
func TestFollowerDeliversLastMessagePromptly(t *testing.T) {
	for node := 1; node <= 3; node++ {
		simulate(t, 3, func(w *fixture) {
			must(w.connect(1).Call(&wire.Create{Stream: "s"}))
			<-time.After(10 * time.Second) // until the new groups have spread their leaders, and earlier leases are over
			w.publish(1, "s")
			w.consume("a", node, "s", "", 0)
			w.expectEvents(shortWait, "a+ a0")
			for offset := 1; offset <= 3; offset++ {
				w.publishConfirmed(1, "s")
				w.expectEvents(100*time.Millisecond, fmt.Sprint("a", offset))
			}
		})
	}
}
