package fault

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// Event is a step of the Raft protocol. The states after it are short, and a fault at a random
// time rarely meets them.
type Event string

// The events, each in any group.
const (
	Elected       Event = "elected"       // a node has won an election
	Reconfiguring Event = "reconfiguring" // a leader proposes a change of members
	Installed     Event = "installed"     // a follower has installed a leader's snapshot
)

// Trigger defers a fault until an event, which may never occur. The fault's Node and Peer then
// count from the node of the event.
type Trigger struct {
	Event Event `json:"event"`
	// Skip is how many of these events pass first.
	Skip  int           `json:"skip,omitempty"`
	Delay time.Duration `json:"delay,omitempty"`
}

// String returns the event, its number, and the delay.
func (t Trigger) String() string { return fmt.Sprintf("%s#%d+%v", t.Event, t.Skip+1, t.Delay) }

// DrawTrigger returns a random trigger for an event. Half of them have no delay.
func DrawTrigger(rnd *rand.Rand, event Event) Trigger {
	t := Trigger{Event: event, Skip: rnd.IntN(2)}
	if event == Reconfiguring { // a change of members has several steps in several groups
		t.Skip = rnd.IntN(4)
	}
	if rnd.IntN(2) == 0 {
		t.Delay = logUniform(rnd, time.Millisecond, time.Second)
	}
	return t
}
