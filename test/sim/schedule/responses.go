package schedule

import streamops "warren/test/sim/stream/ops"

// responsesStream selects the random numbers of addStreamResponses.
const responsesStream = 0x6e61636b

// addStreamResponses varies how the readers of streams settle their deliveries. It adds no steps.
func (g *generator) addStreamResponses() {
	streamops.AddResponses(g.rnd, StepsOf[*streamops.Step](g.Schedule))
}
