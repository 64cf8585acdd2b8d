package groups

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"
)

// leaderLogInterval is how often changes of leadership are summarized.
const leaderLogInterval = time.Second

// LogLeadership logs the groups whose leadership this node has acquired or released, until ctx is done. A
// start or a failover changes many groups at once, so they share a line. Individual changes are logged at
// debug level.
func (l *Leaders) LogLeadership(ctx context.Context) {
	ticker := time.NewTicker(leaderLogInterval)
	defer ticker.Stop()
	var before map[uint64]uint64
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		now := map[uint64]uint64{}
		for _, g := range l.replicas.All() {
			if term, ok := g.Leading(); ok {
				now[g.ID()] = term
			}
		}
		logLeadership(l.slog, before, now)
		before = now
	}
}

// logLeadership logs the difference between two sets of led groups, which map group ID to term.
func logLeadership(log *slog.Logger, before, now map[uint64]uint64) {
	if maps.Equal(before, now) {
		return
	}
	log.Info("Raft leadership changed", "acquired_groups", ledOnlyIn(now, before), "released_groups", ledOnlyIn(before, now), "groups_led", len(now))
}

func ledOnlyIn(these, others map[uint64]uint64) []uint64 {
	ids := []uint64{}
	for id, term := range these {
		if others[id] != term {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
