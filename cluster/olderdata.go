package cluster

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"warren/cluster/admission"
	"warren/cluster/identity"
	"warren/cluster/port"
)

// OlderData describes a data directory that is below the oldest feature level of this build.
type OlderData struct {
	// RunningMembers are the addresses at which other members still run an earlier release, sorted.
	RunningMembers []string
}

// FindOlderData returns nil unless the data directory is below cfg.Levels.Oldest. It then asks the members at their last
// known addresses. It neither writes nor locks anything. A member that does not respond counts as stopped.
func FindOlderData(ctx context.Context, cfg Config) (*OlderData, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	id, err := identity.ReadOlder(cfg.DataDir, cfg.Levels)
	if id == nil {
		return nil, err
	}

	isForgotten := func(string) bool { return false }
	gate := admission.Open(cfg.admissionPolicy(), id, isForgotten, slog.New(slog.DiscardHandler))

	members := id.Get().Members
	var older OlderData
	var mu sync.Mutex
	var dials sync.WaitGroup
	for _, addr := range slices.Concat(slices.Collect(maps.Values(members)), cfg.Join) {
		dials.Go(func() {
			conn, w, err := port.DialOnly(ctx, cfg.Network, addr, id, cfg.secrets(), gate)
			if err == nil {
				conn.Close()
			}

			// A refusal counts too, if it names the member.
			_, isMember := members[w.ID]
			if isMember && w.Level() == 0 {
				mu.Lock()
				defer mu.Unlock()
				older.RunningMembers = append(older.RunningMembers, members[w.ID])
			}
		})
	}
	dials.Wait()

	slices.Sort(older.RunningMembers)
	older.RunningMembers = slices.Compact(older.RunningMembers)
	return &older, ctx.Err()
}
