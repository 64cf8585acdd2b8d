// Package ops defines and generates the steps of the job workload: keys, schedules, expiry, backoff and progress in one queue.
package ops

// Op is the action of a step.
type Op string

// The operations.
const (
	Submit   Op = "submit"   // Count jobs with a Key, a DelayMs or a TTLMs
	Schedule Op = "schedule" // a job with an ID, which is due after DelayMs
	Recur    Op = "recur"    // a job with an ID, which is due every IntervalMs
	Cancel   Op = "cancel"   // an ID
	Work     Op = "work"     // up to Count jobs, one at a time
	Move     Op = "move"     // the queue, to another group
	Replay   Op = "replay"   // the acknowledged jobs of ReplayedKey, to another queue
)

// The settings of every program, in milliseconds.
const (
	IntervalMs = 2000
	RetryMinMs = 400
	TimeoutMs  = 1500
)

// Guest is the Key of a job that has a key of its own.
const Guest = "guest"

// ReplayedKey is the key whose jobs a Replay selects.
const ReplayedKey = "ann"

// Clock is the ID of the job that recurs.
const Clock = "clock"

// Program describes a vhost.
type Program struct {
	Concurrency int
	HasTimeout  bool `json:",omitempty"`
	HasExchange bool `json:",omitempty"` // the jobs with an ID wait in a delayed exchange
	HasCron     bool `json:",omitempty"` // a cron expression with a zone gives the interval
	KeepsAcks   bool `json:",omitempty"`
}

// Step is one action.
type Step struct {
	Op      Op
	Program int  `json:",omitempty"`
	Node    int  `json:",omitempty"` // an index into the members
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`

	ID      string `json:",omitempty"`
	Key     string `json:",omitempty"`
	Count   int    `json:",omitempty"`
	DelayMs int    `json:",omitempty"`
	TTLMs   int    `json:",omitempty"`

	HoldMs  int  `json:",omitempty"` // how long each job takes
	Fails   bool `json:",omitempty"`
	Reports bool `json:",omitempty"` // its progress
}

// Timing implements schedule.Step.
func (s *Step) Timing() (pauseMs *int, async *bool) { return &s.PauseMs, &s.Async }
