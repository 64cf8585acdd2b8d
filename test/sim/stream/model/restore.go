package model

import (
	"slices"

	"warren/test/sim/stream/ops"
)

// checkRestore compares a restored generation with the generation that was backed up.
func (g *generation) checkRestore(generations []*generation) {
	if g.createdBy == nil || g.createdBy.Backup == nil {
		return
	}
	backupSpan := *g.createdBy.Backup
	i := slices.IndexFunc(generations, func(source *generation) bool { return source.contains(backupSpan) })
	if i < 0 {
		return
	}
	restoredEnd := 0 // the offset after the last restored message
	for offset, m := range g.log {
		if m.From > g.createdBy.From {
			continue
		}
		if original := generations[i].log[offset]; original != nil && original != m {
			g.addViolation(Offsets, "offset %d has message %d after the restore, and had %d", offset, m.ID, original.ID)
		}
		restoredEnd = max(restoredEnd, offset+1)
	}
	for offset, m := range generations[i].log {
		if !g.Complete || g.mayTrim() || offset < restoredEnd || m.From <= generations[i].From {
			continue
		}
		if !g.createdBy.Abandoned && m.storedBy() < backupSpan.From {
			g.addViolation(Conservation, "message %d was confirmed before the backup, and was not restored", m.ID)
			return
		}
		if g.sequenceCovers(m) {
			g.addViolation(Numbers, "message %d was not restored, and its publishing ID was", m.ID)
			return
		}
	}
}

// mayTrim reports whether retention may have removed messages before the generation was read.
func (g *generation) mayTrim() bool {
	readEnd := Never
	for _, r := range g.Readings {
		if g.contains(r.Span) && r.Step.Start == ops.First && len(r.Deliveries) > 0 {
			readEnd = min(readEnd, r.EndedAt)
		}
	}
	return len(g.possibleRetentions(readEnd)) > 0
}

// sequenceCovers reports whether a sequence query after the restore implied that the stream has the message.
func (g *generation) sequenceCovers(m *Message) bool {
	return m.Sequence != 0 && slices.ContainsFunc(g.Numbers, func(n *Number) bool {
		return n.Op == QuerySequence && n.Name == m.Reference && g.contains(n.Span) && n.Value >= m.Sequence &&
			slices.ContainsFunc(g.Messages, func(last *Message) bool { return last.Sequence == n.Value && last.From < g.createdBy.From })
	})
}

// BackupHasOffset reports whether the backup taken during the given span certainly contains the stored offset
// of the named consumer.
func (h *History) BackupHasOffset(name string, backup Span) bool {
	return slices.ContainsFunc(h.Readings, func(r *Reading) bool {
		return r.Step.Name == name && r.To < backup.From &&
			!slices.ContainsFunc(h.Breaks, func(b *Break) bool { return b.Recovery || b.Overlaps(Span{From: r.From, To: backup.To}) })
	})
}
