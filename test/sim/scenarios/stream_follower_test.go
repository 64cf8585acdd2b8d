package scenarios

import (
	"fmt"
	"testing"
	"time"

	"warren/frontend/stream/wire"
)

// A consumer on a follower must receive the last message promptly, although Raft on its own would notify the
// follower of the commit only after 500 ms or more.
func TestFollowerDeliversLastMessagePromptly(t *testing.T) {
	for node := 1; node <= 3; node++ {
		simulateStreams(t, 3, func(f *streamFixture) {
			must(f.connect(1).Call(&wire.Create{Stream: "s"}))
			<-time.After(10 * time.Second) // waits for the new groups to balance their leaders, and for earlier leases to expire
			f.publish(1, "s")
			f.consume("a", node, "s", "", 0)
			f.expectEvents(shortWait, "a+ a0")
			for offset := 1; offset <= 3; offset++ {
				f.publishConfirmed(1, "s")
				f.expectEvents(100*time.Millisecond, fmt.Sprint("a", offset))
			}
		})
	}
}
