package standby

import (
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// withForkedStreams returns the step that activates one group.
func withForkedStreams(step queue.MirrorStep, v *meta.View, g mq.GroupID) *queue.MirrorStep {
	if g.Streams() {
		for q := range v.QueuesOf(g) {
			step.Piece = queue.AppendForkedStream(step.Piece, q.ID)
		}

		// The lost primary may have restored these, and assigned further offsets.
		for _, id := range v.KeptStreamsOf(g) {
			step.Piece = queue.AppendForkedStream(step.Piece, id)
		}
	}
	return &step
}
