package fault

import (
	"math/rand/v2"
	"time"
)

// Event is a step of the Raft protocol. The states that follow it are brief, so a randomly timed fault rarely
// hits them.
type Event string

// The events.
const (
	Elected       Event = "elected"       // a node has won an election
	Reconfiguring Event = "reconfiguring" // a leader proposes a change of members
	Installed     Event = "installed"     // a follower has installed a leader's snapshot
	// Applying occurs when the fault's Node is about to apply an entry. Together with Trigger.Skip, it can
	// hit each intermediate state of an operation that takes several commits.
	Applying Event = "applying"
)

// Trigger defers a fault until an event, which may never occur.
type Trigger struct {
	Event Event `json:"event"`
	// Metadata selects the events of the metadata group, instead of those of the queue groups.
	Metadata bool `json:"metadata,omitempty"`
	// Skip is the number of events to ignore first.
	Skip  int           `json:"skip,omitempty"`
	Delay time.Duration `json:"delay,omitempty"`
	// There makes the fault's Node and Peer offsets from the node at which the event occurred, so that Node 0
	// targets that node.
	There bool `json:"there,omitempty"`
}

// DrawTrigger returns a random trigger for an event. Except for Applying, most triggers fire without delay on
// the first occurrence of the event.
func DrawTrigger(rnd *rand.Rand, event Event) Trigger {
	t := Trigger{Event: event, Metadata: rnd.IntN(4) == 0}
	if event == Applying {
		return Trigger{Event: event, Metadata: rnd.IntN(2) == 0, Skip: rnd.IntN(1 + rnd.IntN(8))}
	}
	if rnd.IntN(4) == 0 {
		t.Skip = 1 + rnd.IntN(2)
	}
	if rnd.IntN(3) == 0 {
		t.Delay = logUniform(rnd, time.Millisecond, time.Second)
	}
	return t
}
