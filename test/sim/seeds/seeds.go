// Package seeds lists the model checker's workloads, and the seeds that each tier of the tests runs.
package seeds

import (
	"strings"

	"warren/test/sim/schedule"
)

// quickSeed gives a short schedule in every workload.
const quickSeed = 2

// Workload is a kind of schedule.
type Workload struct {
	Test     string // the test in test/sim that runs it
	Name     string // for make simulate WORKLOAD=
	Generate func(seed uint64) *schedule.Schedule

	faultPrefixes string // of the planted faults that it is meant to detect, separated by spaces
	all           int    // the last seed of ./test.sh all
}

// The workloads.
var (
	Queue        = Workload{Test: "TestSchedules", Name: "queue", Generate: schedule.Default, all: 310}
	AMQP10       = Workload{Test: "TestAMQP10Schedules", Name: "amqp10", Generate: schedule.WithAMQP10, faultPrefixes: "amqp10-", all: 60}
	Promises     = Workload{Test: "TestPromiseSchedules", Name: "promises", Generate: schedule.Promises, faultPrefixes: "promise-", all: 150}
	Handover     = Workload{Test: "TestHandoverSchedules", Name: "handovers", Generate: schedule.Handovers, faultPrefixes: "handover-", all: 60}
	Interruption = Workload{Test: "TestInterruptionSchedules", Name: "interruptions", Generate: schedule.Interruptions, faultPrefixes: "ack- delay- move- reserve-", all: 40}
	Block        = Workload{Test: "TestBlockSchedules", Name: "blocks", Generate: schedule.Blocks, faultPrefixes: "block- paging-", all: 60}
	Change       = Workload{Test: "TestChangeSchedules", Name: "changes", Generate: schedule.WithChanges, faultPrefixes: "change-", all: 60}
	Undo         = Workload{Test: "TestUndoSchedules", Name: "undo", Generate: schedule.WithUndo, faultPrefixes: "undo-", all: 100}
	Job          = Workload{Test: "TestJobSchedules", Name: "jobs", Generate: schedule.WithJobs, faultPrefixes: "job-", all: 100}
	Clock        = Workload{Test: "TestClockSchedules", Name: "clocks", Generate: schedule.Clocks, faultPrefixes: "clock-", all: 100}
	Link         = Workload{Test: "TestLinkSchedules", Name: "links", Generate: links, faultPrefixes: "link-", all: 56}
	MQTT         = Workload{Test: "TestMQTTSchedules", Name: "mqtt", Generate: schedule.WithMQTT, faultPrefixes: "mqtt-", all: 50}
	Stream       = Workload{Test: "TestStreamSchedules", Name: "streams", Generate: schedule.Streams, faultPrefixes: "stream-", all: 27}
	Standby      = Workload{Test: "TestStandbySchedules", Name: "standby", Generate: schedule.WithStandby, faultPrefixes: "standby-", all: 100}
)

func links(seed uint64) *schedule.Schedule { return schedule.Generate(seed, schedule.Link) }

// Workloads returns all workloads.
func Workloads() []Workload {
	return []Workload{Queue, AMQP10, Promises, Handover, Interruption, Block, Change, Undo, Job, Clock, Link, MQTT, Stream, Standby}
}

// WorkloadOf returns the workload that is meant to detect a planted fault.
func WorkloadOf(fault string) Workload {
	for _, w := range Workloads() {
		for prefix := range strings.FieldsSeq(w.faultPrefixes) {
			if strings.HasPrefix(fault, prefix) {
				return w
			}
		}
	}
	return Queue
}

// Quick returns the seeds of ./test.sh.
func (w Workload) Quick() []int { return []int{quickSeed} }

// All returns the seeds of ./test.sh all.
func (w Workload) All() []int { return UpTo(w.all) }

// UpTo returns the seeds from 1 to last.
func UpTo(last int) []int {
	seeds := make([]int, last)
	for i := range seeds {
		seeds[i] = i + 1
	}
	return seeds
}
