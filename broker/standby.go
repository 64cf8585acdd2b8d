package broker

import (
	"warren/broker/standby"
	"warren/mq"
)

// NewStandby returns this node's part of the replication between a primary and its standby.
func (b *Broker) NewStandby(n standby.Node) *standby.Service {
	return standby.New(standby.Options{
		Node:            n,
		Peers:           b.peers,
		Meta:            b.meta,
		NowMs:           b.clock.LatestMs,
		Log:             b.slog,
		Limits:          b.limits,
		Survey:          b.Queues.Survey,
		AwaitAlarms:     b.awaitAlarms,
		LowOnDisk:       b.Alarms.LowOnDisk,
		MessageBytesMax: b.Blocked.MessageBytesMax,
	})
}

// standbyGroup returns this node's replica of a group, or nil.
func (b *Broker) standbyGroup(g mq.GroupID) standby.Group {
	if s := b.Shard(g); s != nil {
		return s
	}
	return nil
}

// updateRoles lets the leaders on this node catch up with a promotion.
func (b *Broker) updateRoles() {
	if b.View().Site().Fence == 0 {
		return
	}
	for _, s := range b.allShards() {
		s.UpdateRole()
	}
}
