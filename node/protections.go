package node

import "warren/management/api"

// protections collects the counters of the mechanisms in docs/reference/protections.md.
func (n *Node) protections() api.Protections {
	memoryAlarms, diskAlarms, backstops := n.alarm.Engagements()
	receiveLimits, sendLimits := n.clients.SocketLimits()
	requestedMoves, reliefMoves := n.spreader.Moves()
	p := api.Protections{
		Engaged: map[string]uint64{
			"memory_alarm":   memoryAlarms,
			"disk_alarm":     diskAlarms,
			"backstop":       backstops,
			"socket_receive": receiveLimits,
			"socket_send":    sendLimits,
			"prefetch":       n.broker.PrefetchLimits(),
			"spool":          n.spool.Writes(),
			"login_line":     n.clients.LoginWaits(),
			"login_throttle": n.logins.Guard.Throttled(),
			"stream_pacing":  n.broker.Streams.Pacer.Waits(),
			"unfit":          n.fitness.UnfitVerdicts(),
			"queue_move":     reliefMoves,
			"slow_sender":    n.clients.SlowSenders(),
			"replaced":       n.clients.ReplacedConnections(),
		},
		FlowWaits: map[string]uint64{
			"delivery_window":  n.broker.WindowWaits(),
			"metadata_changes": n.broker.ChangeWaits(),
			"rejects":          n.broker.SettlementWaits(),
		},
		LeadersBalanced:     n.leaders.Balanced(),
		QueuesRebalanced:    requestedMoves,
		StandbyPauseSeconds: n.site.PausedTime().Seconds(),
	}
	if n.cfg.CPUScarcity != nil {
		p.CPUScarcity = n.cfg.CPUScarcity()
	}
	if n.cfg.LogPipes != nil {
		p.Engaged["log_drop"] = n.cfg.LogPipes.Dropped()
	}
	return p
}
