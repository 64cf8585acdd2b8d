package groups

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"warren/internal/tick"
)

// leaderLogInterval is how often changes of leadership are summarized.
const leaderLogInterval = time.Second

// LogLeadership logs the groups whose leadership this node has acquired or released, until ctx is done. A
// start or a failover changes many groups at once, so they share a line. Individual changes are logged at
// debug level.
func (l *Leaders) LogLeadership(ctx context.Context) {
	var previousTerms map[uint64]uint64
	for tick.Wait(ctx, leaderLogInterval) {
		currentTerms := map[uint64]uint64{}
		for _, g := range l.replicas.All() {
			if term, ok := g.LeadingTerm(); ok {
				currentTerms[g.ID()] = term
			}
		}
		logLeadership(l.slog, previousTerms, currentTerms)
		previousTerms = currentTerms
	}
}

// logLeadership logs the difference between two sets of led groups, which map group ID to term.
func logLeadership(log *slog.Logger, previous, current map[uint64]uint64) {
	if maps.Equal(previous, current) {
		return
	}
	log.Info("Raft leadership changed", "acquired_groups", groupsLedOnlyIn(current, previous), "released_groups", groupsLedOnlyIn(previous, current), "groups_led", len(current))
}

func groupsLedOnlyIn(terms, otherTerms map[uint64]uint64) []uint64 {
	ids := []uint64{}
	for id, term := range terms {
		if otherTerms[id] != term {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
