// Package ops describes one test of links between two clusters, generates such tests from
// seeds, and reads and writes them as text.
//
// Every subset of a schedule's steps is a valid schedule, so that a failing one can be shrunk.
package ops

import (
	"bytes"
	"errors"
	"fmt"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	"warren/test/sim/lines"
)

// Schedule is the input of one run. Its programs share the clusters and their faults.
type Schedule struct {
	// Seed drives the simulated network and disks.
	Seed uint64
	// Clusters are indexed by side.
	Clusters [2]Cluster
	Programs []Program
	Steps    []Step `json:"-"`
}

// Cluster is the size and the tuning of one side.
type Cluster struct {
	Nodes, Groups int
	Limits        tuning.Limits `json:",omitzero"`
}

// Op is the action of a step.
type Op string

// Actions of clients.
const (
	Publish      Op = "publish" // Count messages on a new connection, GapMs apart
	Consume      Op = "consume" // from Queue on a new connection, for LastsMs
	Bind         Op = "bind"    // the queue Out to the federated exchange, with Key
	Unbind       Op = "unbind"
	DeclareQueue Op = "declare_queue"
	DeleteQueue  Op = "delete_queue"
)

// Actions of operators.
const (
	SetLink     Op = "set_link" // creates the link, or changes its Prefetch
	RestartLink Op = "restart_link"
	DeleteLink  Op = "delete_link" // or tries to finish the migration
	MoveQueue   Op = "move_queue"  // to another Raft group
	Switch      Op = "switch"      // the consumers' side of a migration to Program.To
	Back        Op = "back"        // and to Program.From

	OpenDestination Op = "open_destination" // see Program.LateDestination
)

// Faults. They belong to no program.
const (
	Inject Op = "inject" // Fault in the cluster of Side
	Impair Op = "impair" // Fault from Side to the other cluster; with Fault.All, in both directions
)

// Step is one action.
type Step struct {
	Op      Op
	Program int `json:",omitempty"`
	// Side and Node select the node that a client or an operator uses. Node is an index into the members.
	Side int `json:",omitempty"`
	Node int `json:",omitempty"`
	// PauseMs passes before the step. The next step waits for this one unless it is Async.
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`

	Queue    string `json:",omitempty"`
	Key      string `json:",omitempty"`
	Count    int    `json:",omitempty"`
	GapMs    int    `json:",omitempty"`
	Bytes    int    `json:",omitempty"`
	Priority int    `json:",omitempty"`
	Prefetch int    `json:",omitempty"`
	LastsMs  int    `json:",omitempty"`
	// IfEmpty makes a DeleteQueue conditional.
	IfEmpty bool `json:",omitempty"`

	Fault fault.Fault `json:",omitzero"`
	// AtHost replaces Fault.Node with the node of Side that last connected for the link of Program.
	AtHost bool `json:",omitempty"`
	// Reset ends an Impair by resetting the connections between the clusters.
	Reset bool `json:",omitempty"`
}

// IsFault reports whether the step belongs to no program.
func (s *Step) IsFault() bool { return s.Op == Inject || s.Op == Impair }

// Used reports whether a program has steps. The other programs are not set up.
func (s *Schedule) Used(program int) bool {
	for i := range s.Steps {
		if step := &s.Steps[i]; !step.IsFault() && step.Program == program {
			return true
		}
	}
	return false
}

// Marshal returns the schedule as JSON lines: the clusters and the programs, then one line for each step.
func (s *Schedule) Marshal() []byte { return lines.Marshal(s, s.Steps) }

// Recognizes reports whether text is a link schedule, and not one for a single cluster.
func Recognizes(text []byte) bool { return bytes.Contains(text, []byte(`"Clusters":`)) }

// Parse reads the format of Marshal.
func Parse(text []byte) (s *Schedule, err error) {
	s = new(Schedule)
	s.Steps, err = lines.Parse(text, s, func(step *Step) error {
		switch {
		case step.Program < 0 || step.Program >= len(s.Programs):
			return fmt.Errorf("there is no program %d", step.Program)
		case step.Side != 0 && step.Side != 1:
			return errors.New("the side must be 0 or 1")
		}
		return nil
	})
	return s, err
}
