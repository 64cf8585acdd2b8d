package model

import (
	"slices"

	"warren/test/sim/stream/ops"
)

// checkRestore compares a restored generation with the generation that was backed up.
func (l *generation) checkRestore(generations []*generation) {
	if l.createdBy == nil || l.createdBy.Backup == nil {
		return
	}
	backupSpan := *l.createdBy.Backup
	i := slices.IndexFunc(generations, func(source *generation) bool { return source.contains(backupSpan) })
	if i < 0 {
		return
	}
	restoredEnd := 0 // the offset after the last restored message
	for offset, m := range l.log {
		if m.From > l.createdBy.From {
			continue
		}
		if original := generations[i].log[offset]; original != nil && original != m {
			l.addViolation(Offsets, "offset %d has message %d after the restore, and had %d", offset, m.ID, original.ID)
		}
		restoredEnd = max(restoredEnd, offset+1)
	}
	for offset, m := range generations[i].log {
		if !l.Complete || l.mayTrim() || offset < restoredEnd || m.From <= generations[i].From {
			continue
		}
		if !l.createdBy.Abandoned && m.storedBy() < backupSpan.From {
			l.addViolation(Conservation, "message %d was confirmed before the backup, and was not restored", m.ID)
			return
		}
		if l.sequenceCovers(m) {
			l.addViolation(Numbers, "message %d was not restored, and its publishing ID was", m.ID)
			return
		}
	}
}

// mayTrim reports whether retention may have removed messages before the generation was read.
func (l *generation) mayTrim() bool {
	readEnd := Never
	for _, r := range l.Readings {
		if l.contains(r.Span) && r.Step.Start == ops.First && len(r.Deliveries) > 0 {
			readEnd = min(readEnd, r.EndedAt)
		}
	}
	return len(l.possibleRetentions(readEnd)) > 0
}

// sequenceCovers reports whether a sequence query after the restore implied that the stream has the message.
func (l *generation) sequenceCovers(m *Message) bool {
	return m.Sequence != 0 && slices.ContainsFunc(l.Numbers, func(n *Number) bool {
		return n.Op == QuerySequence && n.Name == m.Reference && l.contains(n.Span) && n.Value >= m.Sequence &&
			slices.ContainsFunc(l.Messages, func(last *Message) bool { return last.Sequence == n.Value && last.From < l.createdBy.From })
	})
}

// BackupHasOffset reports whether the backup taken during the given span certainly contains the stored offset
// of the named consumer.
func (h *History) BackupHasOffset(name string, backup Span) bool {
	return slices.ContainsFunc(h.Readings, func(r *Reading) bool {
		return r.Step.Name == name && r.To < backup.From &&
			!slices.ContainsFunc(h.Breaks, func(b *Break) bool { return b.Recovery || b.overlaps(Span{r.From, backup.To}) })
	})
}
