package model

import (
	"slices"

	"warren/test/sim/queue/history"
)

// checkTails checks that a live tail shows only published messages, without their BCC header, and shows each
// queue position at most once. The other checks ignore tails, so they fail if a tail affects any message.
func (m *model) checkTails() {
	reusesPositions := slices.ContainsFunc(m.Faults, func(f history.Fault) bool { return f.LosesData })
	for _, t := range m.Tails {
		subject, positions := t.Queue+t.Exchange, map[uint64]int{} // positions maps a queue position to its message
		replaced := len(m.queues[t.Queue].deletions()) > 0         // a redeclared queue reuses positions
		for _, x := range t.Messages {
			switch earlierMessage, shown := positions[x.Position]; {
			case x.Message < 0:
				m.addViolation(Origin, "the tail of %s shows a message that was not published", subject)
			case x.HasBCC:
				m.addViolation(Access, "the tail of %s shows the BCC header of message %d", subject, x.Message)
			case t.Queue != "" && shown && !reusesPositions && (!replaced || earlierMessage == x.Message):
				m.addViolation(Uniqueness, "the tail of %s shows position %d twice", subject, x.Position)
			}
			positions[x.Position] = x.Message
		}
	}
}
