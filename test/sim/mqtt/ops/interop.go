package ops

import "math/rand/v2"

// burstCount exceeds the broker's Receive Maximum.
const burstCount = 1100

// Interop turns some devices into bridges. It returns sequences of steps with dotted filters, refused connections and
// bursts, which may be inserted anywhere.
func Interop(rnd *rand.Rand, programs []Program) (sequences [][]Step) {
	g := &generator{rnd: rnd}
	for i := range programs {
		p := &programs[i]
		p.HasStranger = true
		for k := range p.Devices {
			d, s := &p.Devices[k], Step{Program: i, Device: k}
			d.Bridge = !d.V5 && g.chance(0.6)
			if g.chance(0.5) {
				g.addDotted(s)
			}
			if d.ExpirySeconds == longExpirySeconds && g.chance(0.5) {
				s = g.drawSubscribe(s)
				s.Op = Impersonate
				g.add(s)
			}
			if d.V5 && g.chance(0.08) {
				g.add(Step{Op: Burst, Program: i, Device: k, Topic: "burst", QoS: pick[uint8](g, 1, 2), Count: burstCount, Bytes: 1})
			}
			sequences, g.Steps = append(sequences, g.Steps), nil
		}
	}
	return sequences
}

// addDotted subscribes a device to one spelling of a routing key, and publishes with that key over both protocols.
func (g *generator) addDotted(s Step) {
	publish := g.drawPublish(s)
	publish.Topic, publish.Retain, publish.Bytes = "t/a.b/c", false, 10
	s.Op, s.Topic, s.QoS = Subscribe, pick(g, "t/a.b/c", "+/a.b/#", "t.a/+/c", "t.a.b.c", "t/a/b/c"), g.drawQoS()
	if g.chance(0.25) {
		s.Topic, s.QoS, publish.Topic = "$share/hosts/host/10.7/+", 1, "host/10.7/job"
	}
	g.add(s)
	g.add(publish)
	publish.Op, publish.QoS, publish.Async = PublishAMQP, 1, g.chance(0.5)
	g.add(publish)
}
