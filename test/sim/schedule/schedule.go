// Package schedule defines the input of one simulation: the clusters, the programs of each workload, and
// one list of steps and faults. It generates schedules from seeds, and reads and writes them as text.
//
// Every subset of a schedule's steps is a valid schedule, so a failing one can be shrunk.
package schedule

import (
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	jobops "warren/test/sim/job/ops"
	linkops "warren/test/sim/link/ops"
	mqttops "warren/test/sim/mqtt/ops"
	queueops "warren/test/sim/queue/ops"
	standbyops "warren/test/sim/standby/ops"
	streamops "warren/test/sim/stream/ops"
	undoops "warren/test/sim/undo/ops"
)

// Workload names a kind of program. Each has its own generator, driver and model.
type Workload string

// The workloads.
const (
	Queue   Workload = "queue"
	Stream  Workload = "stream"
	Link    Workload = "link"
	MQTT    Workload = "mqtt"
	Standby Workload = "standby"
	Undo    Workload = "undo"
	Job     Workload = "job"
)

// Schedule is the input of one run. Each program has its own vhost. All programs share the clusters and the faults.
type Schedule struct {
	// Seed drives the simulated network and disks.
	Seed uint64
	// Order selects one of the orders of goroutines, and the random values of the nodes.
	Order uint64 `json:",omitempty"`
	// Clusters is indexed by side. Queues and streams run on side 0. Only links and the standby use side 1.
	Clusters []Cluster `json:",omitempty"`
	// LatencyMs is the mean one-way delay between the nodes of side 0. Zero means a local network.
	LatencyMs int `json:",omitempty"`

	// Clients are the clients of the queue workload.
	Clients []queueops.Client `json:",omitempty"`
	// Lossless lists the queue programs that use no feature that may discard a message.
	Lossless []int `json:",omitempty"`
	// Lockstep is set if the queue programs come from queueops.Lockstep.
	Lockstep bool `json:",omitempty"`
	// QuietMs is how long the queue workload waits for late duplicates after the last delivery.
	QuietMs int                 `json:",omitempty"`
	Streams []streamops.Program `json:",omitempty"`
	Links   []linkops.Program   `json:"Programs,omitempty"`
	MQTT    []mqttops.Program   `json:",omitempty"`
	Standby *standbyops.Program `json:",omitempty"`
	Undo    []undoops.Program   `json:",omitempty"`
	Jobs    []jobops.Program    `json:",omitempty"`

	Steps []Step `json:"-"`
}

// Cluster is the size and tuning of one cluster.
type Cluster struct {
	Nodes, Groups int
	Replicas      int           `json:",omitempty"` // 0 selects the default
	Zones         string        `json:",omitempty"` // one letter for each node
	Limits        tuning.Limits `json:",omitzero"`
	// ClockOffsets has the offset of each node's wall clock at the first start.
	ClockOffsets []time.Duration `json:",omitempty"`
}

// Step is a *Fault, or a pointer to the Step type of a workload.
type Step interface {
	// Timing returns the pause before the step, and whether the next step starts without waiting for it.
	Timing() (pauseMs *int, async *bool)
}

// FaultOp selects where a fault occurs.
type FaultOp string

// The fault operations.
const (
	Inject FaultOp = "inject" // in the cluster of Side
	Impair FaultOp = "impair" // from Side to the other cluster, or in both directions with Fault.All
)

// Fault is a step that injects a fault. It belongs to no workload.
type Fault struct {
	Op      FaultOp
	Side    int  `json:",omitempty"`
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`
	Fault   fault.Fault
	// AtHost replaces Fault.Node with the node of Side that last connected for the link with the index Program.
	AtHost bool `json:",omitempty"`
	// AtLeaderOf replaces Fault.Node with the leader of that queue of the queue program with the index Program.
	AtLeaderOf string `json:",omitempty"`
	Program    int    `json:",omitempty"`
	// Reset ends an Impair by resetting the connections between the clusters.
	Reset bool `json:",omitempty"`
}

// Timing implements Step.
func (f *Fault) Timing() (pauseMs *int, async *bool) { return &f.PauseMs, &f.Async }

// Program identifies a program within a schedule.
type Program struct {
	Workload Workload
	Index    int
}

// ProgramOf returns the program that a step belongs to, or the zero Program for a fault.
func (s *Schedule) ProgramOf(step Step) Program {
	switch step := step.(type) {
	case *queueops.Step:
		return Program{Queue, s.Clients[step.Client].VHost}
	case *streamops.Step:
		return Program{Stream, step.Program}
	case *linkops.Step:
		return Program{Link, step.Program}
	case *mqttops.Step:
		return Program{MQTT, step.Program}
	case *standbyops.Step:
		return Program{Workload: Standby}
	case *undoops.Step:
		return Program{Undo, step.Program}
	case *jobops.Step:
		return Program{Job, step.Program}
	}
	return Program{}
}

// Workloads returns the workloads that the schedule defines programs for.
func (s *Schedule) Workloads() (workloads []Workload) {
	if len(s.Clients) > 0 {
		workloads = append(workloads, Queue)
	}
	if len(s.Streams) > 0 {
		workloads = append(workloads, Stream)
	}
	if len(s.Links) > 0 {
		workloads = append(workloads, Link)
	}
	if len(s.MQTT) > 0 {
		workloads = append(workloads, MQTT)
	}
	if s.Standby != nil {
		workloads = append(workloads, Standby)
	}
	if len(s.Undo) > 0 {
		workloads = append(workloads, Undo)
	}
	if len(s.Jobs) > 0 {
		workloads = append(workloads, Job)
	}
	return workloads
}

// StepsOf returns the steps of type S, in order.
func StepsOf[S Step](s *Schedule) (steps []S) {
	for _, step := range s.Steps {
		if step, ok := step.(S); ok {
			steps = append(steps, step)
		}
	}
	return steps
}
