// Package driver executes the steps of the MQTT workload over MQTT and AMQP, and records a history for each
// program. Its devices keep the state of their sessions as the specification requires of a client.
package driver

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"warren/node/settings"
	"warren/test/sim/mqtt/ops"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

const mqttPort = 1883

// workload implements runner.Workload.
type workload struct {
	*runner.World
	programs map[int]*program // by program number; programs without steps are omitted
	steps    sync.WaitGroup
}

// New returns an MQTT workload that runs in world.
func New(world *runner.World) runner.Workload {
	w := &workload{World: world, programs: map[int]*program{}}
	for _, s := range schedule.StepsOf[*ops.Step](world.Schedule) {
		if w.programs[s.Program] == nil {
			w.programs[s.Program] = newProgram(world, world.Schedule.MQTT[s.Program], "mqtt"+strconv.Itoa(s.Program))
		}
	}
	return w
}

// Configure enables MQTT on side 0.
func (w *workload) Configure(side int, cfg *settings.Config) {
	if side == 0 {
		host, _, _ := strings.Cut(cfg.AMQPListen, ":")
		cfg.MQTT.Listen = host + ":" + strconv.Itoa(mqttPort)
	}
}

func (w *workload) SetUp() bool {
	defer time.Sleep(runner.SetUpPause)
	return w.runPhase((*program).setUp)
}

func (w *workload) Start(step schedule.Step) (wait func()) {
	s := *step.(*ops.Step)
	p := w.programs[s.Program]
	start := func(key string, work func()) (wait func()) {
		return p.sequencer.Start(&w.steps, key, w.Using(step, p.vhost, "", work))
	}
	switch s.Op {
	case ops.PublishAMQP:
		return start("amqp", func() { _ = p.publishAMQP(s) }) // the history has the outcome
	case ops.ReadRetained:
		return start("", func() { _ = p.readRetained(s.Node) })
	}
	return start(ops.ClientID(s.Device), func() { p.devices[s.Device].run(s) })
}

// Wait implements runner.Workload. The devices stay connected.
func (w *workload) Wait() { w.steps.Wait() }

func (w *workload) Verify() bool { return w.runPhase((*program).verify) }

func (w *workload) TearDown(verified bool) {
	for _, p := range w.programs {
		p.closeAll()
	}
	if verified {
		w.runPhase((*program).cleanUp)
	}
}

func (w *workload) Report(result *search.Result) {
	for _, i := range slices.Sorted(maps.Keys(w.programs)) {
		w.programs[i].report(result)
	}
}

// runPhase runs a phase in all programs concurrently, and reports whether all succeeded.
func (w *workload) runPhase(phase func(*program) error) bool {
	return runner.All(w.programs, func(p *program) bool {
		p.phaseErr = phase(p)
		return p.phaseErr == nil
	})
}
