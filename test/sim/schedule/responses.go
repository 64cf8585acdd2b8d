package schedule

import streamops "warren/test/sim/stream/ops"

// These select the random numbers of addStreamResponses and addUnfinishedRequeues.
const responsesStream, requeuesStream = 0x6e61636b, 141

// addStreamResponses varies how the readers of streams settle their deliveries. It adds no steps.
func (g *generator) addStreamResponses() {
	streamops.AddResponses(g.rnd, StepsOf[*streamops.Step](g.Schedule))
}

// addUnfinishedRequeues adds its readers last, when the streams have messages and no other step is affected.
func (g *generator) addUnfinishedRequeues() {
	g.Steps = append(g.Steps, toSteps(streamops.UnfinishedRequeues(g.rnd, len(g.Streams)))...)
}
