package ops

import "math/rand/v2"

// MixedPublishes adds a device to each program. It returns steps in which that device publishes to one topic without a
// pause, and retains only some of the messages. The others need less work from the broker, but must keep their places.
func MixedPublishes(rnd *rand.Rand, programs []Program) []Step {
	g := &generator{rnd: rnd}
	for i := range programs {
		p := &programs[i]
		s := Step{Op: Publish, Program: i, Device: len(p.Devices), Async: true, Topic: "t/mixed", Bytes: 10}
		p.Devices = append(p.Devices, Device{V5: g.chance(0.5), ExpirySeconds: pick(g, 0, longExpirySeconds)})

		for range 2 {
			s.QoS = pick[uint8](g, 0, 1, 1, 2)
			for _, retain := range []bool{true, false, g.chance(0.5)} {
				s.Retain, s.Count = retain, pick(g, 1, 2)
				g.add(s)
			}
		}
	}
	return g.Steps
}
