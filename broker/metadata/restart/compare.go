package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"warren/fsm/dependency"
	"warren/fsm/meta"
	"warren/mq"
)

// blocksLeaders reports whether a mismatch waits for the operator. That of a standby ends with its next round.
func blocksLeaders(v *meta.View) bool { return v.Mismatch() != "" && v.Site().Role != meta.SiteStandby }

// check takes the metadata leader's next step.
func (c *Checker) check(ctx context.Context) error {
	current, err := c.Meta.Current(ctx)
	if err != nil {
		return err
	}
	switch v := current.View(); {
	case blocksLeaders(v):
		c.advance(stageDecided)
		return nil
	case len(v.Nodes()) < 2: // a sole node's disk has every committed entry
		c.advance(stageComplete)
		return nil
	case !c.hasReached(stageSkipped):
		groups := c.poll(ctx)
		if c.awaitsElection(v, groups) {
			return nil
		}
		if _, err := c.Meta.Propose(ctx, skipAbove(groups)); err != nil {
			return err
		}
		c.advance(stageSkipped)
	}
	return c.compare(ctx, c.Meta.View())
}

// skipAbove returns the operation that skips all indexes and rounds in the reports. An incarnation's ID is an index.
func skipAbove(groups reports) (op meta.Skip) {
	for _, r := range groups {
		op.KnownRound = max(op.KnownRound, r.Round)
		op.Known = max(op.Known, uint64(r.Incarnation))
		for _, n := range r.Needs {
			if n.Group == mq.MetadataGroup {
				op.Known = max(op.Known, n.Position.Count)
			}
		}
	}
	return op
}

// compare records a mismatch, or marks the groups that have a leader as checked.
func (c *Checker) compare(ctx context.Context, v *meta.View) error {
	dependents := c.poll(ctx)
	if c.awaitsElection(v, dependents) {
		return nil
	}
	// The histories are read after the needs, because groups that were checked earlier keep changing.
	histories := c.poll(ctx)
	answered := slices.Sorted(maps.Keys(dependents))
	if !slices.Equal(answered, slices.Sorted(maps.Keys(histories))) {
		return nil
	}
	if behind := groupsBehind(v, dependents, histories); len(behind) > 0 && v.Mismatch() == "" {
		lastRecovery := v.LastRecovery()
		for _, r := range dependents {
			lastRecovery = max(lastRecovery, r.Recovery)
		}
		_, err := c.Meta.Propose(ctx, meta.RecordMismatch(lastRecovery, describe(behind)))
		return err
	}
	c.advance(stageDecided, answered...)
	if err := c.repeatLostPromotion(ctx, v, dependents); err != nil {
		return err
	}
	// Groups that were checked at different times may not have been compared with each other.
	if !slices.ContainsFunc(v.Groups(), func(g meta.Group) bool { return !slices.Contains(answered, g.ID) }) {
		c.advance(stageComplete)
	}
	return nil
}

// awaitsElection reports whether the first comparison should wait for a group that is about to have a leader.
func (c *Checker) awaitsElection(v *meta.View, answered reports) bool {
	if c.waitingSince.IsZero() {
		c.waitingSince = time.Now()
	}
	if c.hasReached(stageDecided) || time.Since(c.waitingSince) > electionWait {
		return false
	}
	running := append(c.Peers.Peers(), c.Peers.Self())
	return slices.ContainsFunc(v.Groups(), func(g meta.Group) bool {
		_, hasLeader := answered[g.ID]
		absent := slices.DeleteFunc(slices.Clone(g.Replicas), func(id mq.NodeID) bool { return slices.Contains(running, id) })
		return !hasLeader && 2*len(absent) < len(g.Replicas)
	})
}

// groupsBehind returns the groups that lack an entry on which another relies. Only committed entries are relied on,
// so the result is empty unless disks have lost some.
func groupsBehind(v *meta.View, dependents, histories reports) (behind []mq.GroupID) {
	needs := v.Needs().Needs
	for _, r := range dependents {
		if r.Recovery < v.LastRecovery() {
			continue
		}
		needs = append(needs, r.Needs...)
		if v.SkippedRound(r.Round) {
			behind = append(behind, mq.MetadataGroup)
		}
	}
	for _, n := range needs {
		if isLost(v, histories, n) {
			behind = append(behind, n.Group)
		}
	}
	slices.Sort(behind)
	return slices.Compact(behind)
}

func isLost(v *meta.View, histories reports, n dependency.Need) bool {
	if n.Group == mq.MetadataGroup {
		return v.SkippedIndex(n.Position.Count)
	}
	r, answered := histories[n.Group]
	return answered && !r.History.Contains(n.Position)
}

func describe(behind []mq.GroupID) string {
	var names []string
	for _, g := range behind {
		if g == mq.MetadataGroup {
			names = append(names, "the metadata")
		} else {
			names = append(names, fmt.Sprintf("group %d", uint64(g)))
		}
	}
	return "other Raft groups rely on entries that are missing from " + strings.Join(names, ", ")
}

// repeatLostPromotion activates the groups of a primary that were restored from before its promotion. v was read
// before the reports, so any other passive group is in a later round.
func (c *Checker) repeatLostPromotion(ctx context.Context, v *meta.View, groups reports) error {
	for g, r := range groups {
		if v.IsPassive() || !r.Passive || r.Round >= v.Site().Revision {
			continue
		}
		if err := c.RepeatPromotion(ctx, v, g); err != nil {
			return err
		}
	}
	return nil
}
