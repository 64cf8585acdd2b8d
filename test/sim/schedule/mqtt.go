package schedule

import (
	"slices"

	"warren/test/harness/fault"
	mqttops "warren/test/sim/mqtt/ops"
)

// mqttStream selects the random numbers for the failovers of MQTT sessions.
const mqttStream = 101

// mqttInteropEvery selects the seeds that have the steps of mqttops.Interop.
const mqttInteropEvery = 3

// WithMQTT returns the MQTT schedule of a seed. It often has a fault of a node whose client then moves. It has no
// recovery, because the model of sessions can check nothing once committed data is lost.
func WithMQTT(seed uint64) *Schedule {
	g := (&generator{Schedule: Generate(seed, MQTT)}).withStream(mqttStream)
	for _, f := range StepsOf[*Fault](g.Schedule) {
		if f.Fault.Kind == fault.Recover {
			f.Fault.Kind, f.Fault.Peer = fault.Forget, f.Fault.Node+1
		}
	}
	if nodes := g.Clusters[0].Nodes; nodes > 1 && g.chance(0.6) {
		kind := pick(g, fault.Isolate, fault.Isolate, fault.IsolateInbound, fault.IsolateOutbound, fault.Kill, fault.PowerOff, fault.Restart, fault.Drain)
		f := fault.Draw(g.rnd, kind, nodes)
		f.Lasts = pick(g, f.Lasts, g.beyondLeaseDuration(), 2*g.beyondLeaseDuration())
		before, after := mqttops.Failover(g.rnd, g.MQTT, f.Node)
		step := &Fault{Op: Inject, PauseMs: g.rnd.IntN(1 + pick(g, 5, 15, 40)), Async: true, Fault: f}
		g.insert(g.rnd.IntN(len(g.Steps)+1), slices.Concat(toSteps(before), []Step{step}, toSteps(after))...)
	}
	if seed%mqttInteropEvery == 0 {
		for _, steps := range mqttops.Interop(g.rnd, g.MQTT) {
			g.insert(g.rnd.IntN(len(g.Steps)+1), toSteps(steps)...)
		}
	}
	g.Steps = append(g.Steps, toSteps(mqttops.MixedPublishes(g.rnd, g.MQTT))...) // last, so that no other step is affected
	return g.Schedule
}
