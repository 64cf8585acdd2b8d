package diagnosis

import (
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/management/role"
)

// withPauses adds a notice for each paused queue, and removes the findings that blame its consumers.
func (s *State) withPauses(findings []Finding) []Finding {
	findings = slices.DeleteFunc(findings, func(f Finding) bool {
		_, paused := s.Paused[Name{f.VHost, f.Object}]
		return paused && slices.Contains([]Kind{StuckConsumers, UnevenConsumers, FallingBehind, NoConsumer, OldMessages}, f.Kind)
	})
	for q, since := range s.Paused {
		f := queueFinding(q, QueuePaused, Notice, textPaused, Values{"paused_ms": max(0, s.Now.Sub(since).Milliseconds())})
		findings = append(findings, f.withAdvice(advicePaused, q.command("resume_queue")))
	}
	return findings
}

// notePaused adds a queue to s.Paused if it is paused and the operator sees it.
func (s *State) notePaused(v role.View, q Name) {
	if rec := v.Queue(q.VHost, q.Name); rec != nil && rec.IsPaused() {
		if s.Paused == nil {
			s.Paused = map[Name]time.Time{}
		}
		s.Paused[q] = time.UnixMilli(rec.PausedMs)
	}
}

// notePausedAmong calls notePaused for the candidates that are in vhosts.
func (s *State) notePausedAmong(v role.View, vhosts []string, candidates []*meta.Queue) {
	inScope := setOf(vhosts)
	for _, q := range candidates {
		if inScope[q.VHost] {
			s.notePaused(v, Name{q.VHost, q.Name})
		}
	}
}
