package broker

import (
	"context"

	"warren/broker/metadata/restart"
	"warren/broker/standby"
	"warren/fsm/dependency"
	"warren/mq"
)

func (b *Broker) newRestartChecker() *restart.Checker {
	return restart.New(restart.Options{
		Peers: b.peers,
		Meta:  b.meta,
		Log:   b.slog,
		Reports: func() (all []restart.GroupReport) {
			for _, s := range b.allShards() {
				if report, leads := s.DependencyReport(); leads {
					all = append(all, report)
				}
			}
			return all
		},
		RepeatPromotion: standby.New(standby.Options{Peers: b.peers, Meta: b.meta}).RepeatPromotion,
		Changed: func() {
			for _, s := range b.allShards() {
				s.Checked()
			}
		},
	})
}

// IsChecked implements shard.Host.
func (h shardHost) IsChecked(g mq.GroupID) bool { return h.restart.IsChecked(g) }

// AskNeeds implements shard.Host.
func (h shardHost) AskNeeds(ctx context.Context, groups []mq.GroupID, cause []dependency.Need) ([]dependency.Need, error) {
	return h.peers.AskNeeds(ctx, groups, cause)
}

// AnnounceNeeds implements shard.Host.
func (h shardHost) AnnounceNeeds(g mq.GroupID, cause []dependency.Need) {
	h.peers.AnnounceNeeds(g, cause)
}

// ForgetUnknownGroups forgets the terms of leaderless groups that the metadata do not list. After a restore, such a
// group can be added again, and then begins with a lower term. A stale View does no harm: this node is then like one
// that has not heard from that group yet.
func (b *Broker) ForgetUnknownGroups() {
	v := b.View()
	b.peers.ForgetLost(func(g mq.GroupID) bool {
		_, isLocal := g.Local()
		return isLocal || g == mq.MetadataGroup || v.Group(g) != nil
	})
}
