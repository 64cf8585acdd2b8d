package sim

import (
	"cmp"
	"time"

	jobdriver "warren/test/sim/job/driver"
	linkdriver "warren/test/sim/link/driver"
	mqttdriver "warren/test/sim/mqtt/driver"
	queuedriver "warren/test/sim/queue/driver"
	queuemodel "warren/test/sim/queue/model"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
	standbydriver "warren/test/sim/standby/driver"
	streamdriver "warren/test/sim/stream/driver"
	undodriver "warren/test/sim/undo/driver"
)

// The default limits, as documented in docs/develop/guarantees.md.
const defaultWaitingDeadLetters, defaultUncountedDeadLetters, defaultDeadLetterWaitMs = 512, 4096, 60_000

// defaultLookAhead is a number of keys that fit into any memory budget.
const defaultLookAhead = 70

// Run executes a schedule on simulated clusters. It must be called in a testing/synctest bubble.
func Run(s *schedule.Schedule) search.Result {
	w, workloads := runner.NewWorld(s), map[schedule.Workload]runner.Workload{}
	for _, name := range s.Workloads() {
		switch name {
		case schedule.Queue:
			limits := s.Clusters[0].Limits
			workloads[name] = queuedriver.New(w, nil, "vhost", queuemodel.Broker{
				Latency:               300 * time.Millisecond,
				DeadLetterWait:        time.Duration(cmp.Or(limits.RefusedWaitMs, defaultDeadLetterWaitMs)) * time.Millisecond,
				WaitingDeadLettersMax: cmp.Or(limits.RefusedMax, defaultWaitingDeadLetters),
				UncountedDeadLetters:  cmp.Or(limits.WithdrawnMax, defaultUncountedDeadLetters),
				PartBytes:             limits.PartBytes,
				PartTime:              4 * time.Duration(s.LatencyMs) * time.Millisecond, // two round trips
				LookAhead:             cmp.Or(limits.LookAheadKeys, defaultLookAhead),
			})
		case schedule.Stream:
			workloads[name] = streamdriver.New(w)
		case schedule.Link:
			workloads[name] = linkdriver.New(w)
		case schedule.MQTT:
			workloads[name] = mqttdriver.New(w)
		case schedule.Standby:
			workloads[name] = standbydriver.New(w)
		case schedule.Undo:
			workloads[name] = undodriver.New(w)
		case schedule.Job:
			workloads[name] = jobdriver.New(w)
		}
	}
	return runner.Run(w, workloads)
}
