// Package situation measures what the model checker's runs have reached. A situation is a feature that was in use
// while an event affected its queue, such as "x-message-ttl during a move". Both are observed at run time, so a
// fault that was skipped, or that hit an idle queue, reaches nothing.
package situation

import (
	"maps"
	"slices"
	"time"

	"warren/test/sim/timeline"
)

// Kind is a kind of event.
type Kind string

// The kinds of event.
const (
	Failover         Kind = "a failover"           // another node became the leader of the queue's group
	MetadataFailover Kind = "a metadata failover"  // it affects all queues
	Move             Kind = "a move"               // the queue arrived in another group
	Snapshot         Kind = "a snapshot's arrival" // a replica of the queue installed its leader's snapshot
	Restart          Kind = "a restart of all nodes"
	Freeze           Kind = "a freeze"    // of the queue's leader
	FullDisk         Kind = "a full disk" // a node's disk refused a write
)

var kinds = []Kind{Failover, MetadataFailover, Move, Snapshot, Restart, Freeze, FullDisk}

// The states are features that no step names, because the nodes decide on them. A run that has one also reaches the
// situation of that name alone.
const (
	Blocked = "a blocked publisher"     // a client had connection.blocked
	Paged   = "a paged transient queue" // from when a node wrote bodies until it read some back

	Undone   = "an undo"       // that had messages, and preceded the healing
	Replayed = "a replay"      // likewise
	Kept     = "kept messages" // of a queue that still existed, in the trash
)

// The states of queues that operators change. They depend on the responses, and on the declaration before the change.
const (
	Changed            = "a change"
	InterruptedChange  = "a change with an unknown outcome"
	ChangedPriorities  = "a change of x-max-priority"
	ChangedRanks       = "a change between two ranges of priorities"
	SingleActiveOn     = "a single active consumer switched on"
	SingleActiveOff    = "a single active consumer switched off"
	MadeDurable        = "a queue made durable"
	FormerDeclaration  = "an accepted former declaration"
	RefusedDeclaration = "a refused declaration of a changed queue"
	FinishedChange     = "a finished change"
)

// ChangeStates returns the states of queues that operators change.
func ChangeStates() []string {
	return []string{
		Changed, InterruptedChange, ChangedPriorities, ChangedRanks, SingleActiveOn, SingleActiveOff, MadeDurable,
		FormerDeclaration, RefusedDeclaration, FinishedChange,
	}
}

var states = append([]string{Blocked, Paged, Undone, Replayed, Kept}, ChangeStates()...)

// margin is how long an event is taken to last before and after its instant.
const margin = 250 * time.Millisecond

// Place is a queue or a stream. An empty field matches any name.
type Place struct{ VHost, Queue string }

func (p Place) matches(other Place) bool {
	same := func(a, b string) bool { return a == b || a == "" || b == "" }
	return same(p.VHost, other.VHost) && same(p.Queue, other.Queue)
}

// Event is something that happened to some queues.
type Event struct {
	Kind   Kind
	At     time.Time
	Places []Place
}

// Use is a period in which a program used some features.
type Use struct {
	timeline.Span
	Place
	Features []string
}

// Reached returns the sorted situations of a run. The spans of uses are relative to epoch.
func Reached(epoch time.Time, uses []Use, events []Event) []string {
	reached := map[string]bool{}
	for _, u := range uses {
		if len(u.Features) == 1 && slices.Contains(states, u.Features[0]) {
			reached[u.Features[0]] = true
		}
	}
	for _, e := range events {
		at := e.At.Sub(epoch)
		during := timeline.Span{From: at - margin, To: at + margin}
		for _, u := range uses {
			if !u.Overlaps(during) || !slices.ContainsFunc(e.Places, u.matches) {
				continue
			}
			for _, feature := range u.Features {
				reached[name(feature, e.Kind)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(reached))
}

const separator = " during "

func name(feature string, k Kind) string { return feature + separator + string(k) }
