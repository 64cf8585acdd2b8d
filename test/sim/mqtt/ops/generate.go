package ops

import "math/rand/v2"

// Workload is the output of Generate.
type Workload struct {
	Programs []Program
	Steps    []Step
}

// longExpirySeconds is an expiry interval that no run reaches.
const longExpirySeconds = 86400

type generator struct {
	Workload
	rnd *rand.Rand
}

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

// Generate returns programs and their interleaved steps.
func Generate(rnd *rand.Rand, programs int) Workload {
	g := &generator{rnd: rnd}
	for program := range programs {
		var p Program
		for device := range 3 + rnd.IntN(3) {
			p.Devices = append(p.Devices, g.drawDevice())
			for range pick(g, 0, 1, 1, 2) {
				g.add(g.drawSubscribe(Step{Program: program, Device: device}))
			}
		}
		g.Programs = append(g.Programs, p)
	}
	for range 25 + rnd.IntN(30) {
		program := rnd.IntN(programs)
		g.addAction(Step{Program: program, Device: rnd.IntN(len(g.Programs[program].Devices)), PauseMs: g.drawPause()})
	}
	return g.Workload
}

func (g *generator) add(s Step) {
	s.Node = g.rnd.IntN(15)
	g.Steps = append(g.Steps, s)
}

func (g *generator) drawPause() int { return g.rnd.IntN(1 + pick(g, 0, 3, 3, 20, 20, 100, 400, 1200)) }

func (g *generator) drawDevice() Device {
	d := Device{V5: g.chance(0.6), ExpirySeconds: pick(g, 0, longExpirySeconds, longExpirySeconds), ReadDelayMs: pick(g, 0, 0, 1, 5)}
	if g.chance(0.5) {
		d.Will = &Will{QoS: g.drawQoS(), Retain: g.chance(0.4)}
	}
	if !d.V5 {
		return d
	}
	d.ReceiveMaximum = pick(g, 0, 0, 1, 3)
	if g.chance(0.2) {
		d.ExpirySeconds = 1 + g.rnd.IntN(3)
	}
	if d.Will != nil {
		d.Will.DelaySeconds = pick(g, 0, 0, 1, 2)
	}
	return d
}

func (g *generator) drawQoS() uint8 { return pick[uint8](g, 0, 1, 1, 2, 2, 2) }

func (g *generator) drawFilter() string {
	return pick(g, "t/#", "t/#", "t/#", "t/+", "t/a", "+/b", "t/+/c", "status/+", SharedFilter, SharedFilter)
}

func (g *generator) drawSubscribe(s Step) Step {
	s.Op, s.Topic, s.QoS, s.NoLocal = Subscribe, g.drawFilter(), g.drawQoS(), g.chance(0.15)
	if s.Topic == SharedFilter {
		s.QoS, s.NoLocal = 1, false
	}
	return s
}

func (g *generator) drawPublish(s Step) Step {
	s.Op, s.Topic, s.QoS = Publish, pick(g, "t/a", "t/a", "t/b", "t/a.b/c", JobTopic), g.drawQoS()
	s.Count, s.GapMs, s.Bytes = pick(g, 1, 2, 5, 12), pick(g, 0, 0, 1, 4, 30), pick(g, 10, 10, 10, 10, 300, 3000)
	s.Retain = s.Topic != JobTopic && g.chance(0.3)
	if s.Retain && g.chance(0.15) {
		s.Count, s.Bytes = 1, 0
	}
	return s
}

// addAction adds one or several steps for the device of s.
func (g *generator) addAction(s Step) {
	s.Async = g.chance(0.5)
	switch n := g.rnd.IntN(100); {
	case n < 30:
		s = g.drawPublish(s)
	case n < 36:
		s = g.drawPublish(s)
		s.Op, s.Topic, s.QoS, s.Retain, s.Bytes = PublishAMQP, pick(g, "t/a", "t/b", JobTopic), 1, false, max(s.Bytes, 1)
	case n < 48:
		s = g.drawSubscribe(s)
	case n < 51:
		s.Op, s.Topic = Unsubscribe, g.drawFilter()
	case n < 60:
		s.Op, s.CleanStart = Connect, g.chance(0.2)
	case n < 70:
		s.Op, s.Ending = Disconnect, pick(g, Clean, Clean, WithWill, Abort, Abort, Abandon)
	case n < 74:
		s.Op, s.GapMs = Stall, pick(g, 20, 200, 600)
	case n < 79:
		s.Op = ReadRetained
	case n < 84:
		g.addRetainedRace(s)
		return
	default:
		g.addMoveUnderLoad(s)
		return
	}
	g.add(s)
}

// addMoveUnderLoad moves a device to another node while messages are in flight, to it or from it.
func (g *generator) addMoveUnderLoad(s Step) {
	publish := g.drawPublish(s)
	publish.Count, publish.Bytes, publish.Async = max(publish.Count, 5), max(publish.Bytes, 1), true
	if g.chance(0.6) {
		publish.Device = g.rnd.IntN(len(g.Programs[s.Program].Devices))
	}
	g.add(publish)
	s.PauseMs = g.rnd.IntN(1 + pick(g, 4, 15, 40))
	end := s
	switch n := g.rnd.IntN(4); {
	case n == 0:
		end.Op, end.Ending, s.PauseMs = Disconnect, pick(g, Abort, Abort, Clean), 0
		g.add(end)
	case n < 3:
		end.Op, end.Ending, end.PauseMs, s.PauseMs = Mute, pick(g, Abort, Abandon), 0, 0
		end.Count, end.GapMs = g.rnd.IntN(publish.Count+2), pick(g, 20, 50, 150)
		g.add(end)
	}
	s.Op = Connect
	g.add(s)
}

// Failover returns steps around a fault of a node. Before it, a persistent session on that node has messages in
// flight in both directions. Afterwards it moves to the next node, and both directions continue.
func Failover(rnd *rand.Rand, programs []Program, node int) (before, after []Step) {
	g := &generator{rnd: rnd}
	s := Step{Program: rnd.IntN(len(programs)), Node: node}
	devices := programs[s.Program].Devices
	for range 3 {
		if s.Device = rnd.IntN(len(devices)); devices[s.Device].ExpirySeconds > 0 {
			break
		}
	}
	connect, subscribe, stall := s, s, s
	connect.Op, stall.Op, stall.GapMs = Connect, Stall, pick(g, 0, 20, 600)
	subscribe.Op, subscribe.Topic, subscribe.QoS = Subscribe, "t/#", pick[uint8](g, 1, 2, 2)
	own := g.drawPublish(s)
	own.Topic, own.QoS, own.Count, own.Bytes, own.Async = "t/a", pick[uint8](g, 1, 2, 2), 5, 10, true
	other := own
	other.Device, other.Node = (s.Device+1)%len(devices), node+1
	moveOther := Step{Op: Connect, Program: s.Program, Device: other.Device, Node: other.Node}
	before = []Step{connect, subscribe, moveOther, stall, other, own}
	connect.Node, connect.PauseMs, own.Node, own.Async, other.Async = node+1, pick(g, 10, 300, 1500, 2500), node+1, false, false
	return before, []Step{connect, own, other}
}

// addRetainedRace subscribes a device while another one replaces a retained message.
func (g *generator) addRetainedRace(s Step) {
	s.Async, s.Topic, s.QoS = true, pick(g, "t/a", "t/b"), pick[uint8](g, 1, 2)
	publish := s
	publish.Op, publish.Device = Publish, g.rnd.IntN(len(g.Programs[s.Program].Devices))
	publish.Retain, publish.Count, publish.GapMs, publish.Bytes = true, 8, pick(g, 1, 3, 6), 10
	g.add(publish)
	s.Op, s.PauseMs = Subscribe, g.rnd.IntN(20)
	g.add(s)
}
