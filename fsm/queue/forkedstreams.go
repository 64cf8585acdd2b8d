package queue

import (
	"warren/internal/fields"
	"warren/mq"
)

// AppendForkedStream adds a stream to the Piece of the step that promotes a stream group. The stream then continues
// after a gap in its offsets. The step lists the streams, because the group does not know those that are still
// empty.
func AppendForkedStream(piece []byte, id mq.QueueID) []byte {
	return fields.AppendUint(piece, uint64(id))
}

func (s *State) forkStreams(x *MirrorStep, fx *Effects) {
	if !s.streamMode || x.Action == MirrorResume {
		return
	}
	for p := fields.Read(x.Piece); p.More(); {
		q := s.ensureQueue(mq.QueueID(p.Uint()))
		fx.Mirror.Forked = append(fx.Mirror.Forked, q.id)
	}
}
