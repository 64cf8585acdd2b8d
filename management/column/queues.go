package column

import (
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

// Queues has the columns of queues and streams.
var Queues = Table[*meta.Queue]{Columns: []Column[*meta.Queue]{
	{Name: "name", Help: "Queue name", Value: func(q *meta.Queue) any { return q.Name }},
	{Name: "messages", Help: "Ready and unacknowledged messages"},
	{Name: "vhost", Help: "Vhost name", Value: func(q *meta.Queue) any { return q.VHost }},
	{Name: "messages_ready", Help: "Messages waiting for delivery"},
	{Name: "messages_unacknowledged", Help: "Messages delivered but not yet acknowledged"},
	{Name: "messages_retrying", Help: "Unacknowledged messages that wait for a delayed retry"},
	{Name: "messages_scheduled", Help: "Messages that are not due yet; they do not count as messages"},
	{Name: "consumers", Help: "Number of consumers"},
	{Name: "durable", Help: "Whether the queue survives restarts", Value: func(q *meta.Queue) any { return q.Durable }},
	{
		Name:  "auto_delete",
		Help:  "Whether the queue is deleted when its last consumer leaves",
		Value: func(q *meta.Queue) any { return q.AutoDelete },
	},
	{Name: "exclusive", Help: "Whether the queue belongs to one connection", Value: func(q *meta.Queue) any { return q.Exclusive }},
	{
		Name: "arguments",
		Help: "Queue arguments",
		Ctl:  func(q *meta.Queue) any { return api.ArgumentList(q.Args) },
		HTTP: func(q *meta.Queue) any { return api.Object(definitions.GivenArguments(q)) },
	},
	{
		Name: "policy",
		Help: "Policy that applies",
		Ctl:  func(q *meta.Queue) any { return PolicyName(q.Policy()) },
		HTTP: func(q *meta.Queue) any { return policyNameOr(q.Policy(), nil) },
	},
	{
		Name: "operator_policy",
		Help: "Operator policy that applies",
		Ctl:  func(q *meta.Queue) any { return PolicyName(q.OperatorPolicy()) },
		HTTP: func(q *meta.Queue) any { return policyNameOr(q.OperatorPolicy(), nil) },
	},
	{
		Name: "effective_policy_definition",
		Help: "Combined definition of the policy and the operator policy",
		Ctl:  func(q *meta.Queue) any { return string(api.Properties(q.PolicyValues())) },
		HTTP: func(q *meta.Queue) any { return api.Object(q.PolicyValues()) },
	},
	{Name: "type", Help: "Declared queue type: classic, quorum or stream", Value: func(q *meta.Queue) any { return q.Type() }},
	{
		Name: "group",
		Help: "Raft group; empty if the queue is not replicated",
		Ctl:  replicatedGroup,
		HTTP: func(q *meta.Queue) any { return q.Group },
	},
	{Name: "leader", Help: "Node that leads the queue"},
	{Name: "state", Help: "running, or down if the leader does not respond"},
	{
		Name: "paused",
		Help: "Whether deliveries are paused",
		Ctl:  func(q *meta.Queue) any { return q.IsPaused() },
		HTTP: func(q *meta.Queue) any { return when(q.IsPaused(), true) },
	},
	{
		Name: "changing",
		Help: "Whether the queue still accepts an old declaration; see change_queue",
		Ctl:  func(q *meta.Queue) any { return len(q.Former) > 0 },
	},
	{
		Name: "old_declaration_used",
		Help: "When a client last used an old declaration since the change, in UTC, or never",
		Ctl:  func(q *meta.Queue) any { return formatFormerUse(q) },
	},
	{Name: "blocked", Help: "Why publishes to the queue wait: disk or quota; otherwise empty"},
	{Name: "pid", Help: "Same as the 'leader' column"},
	{Name: "members", Help: "Nodes that hold a replica"},
	{Name: "online", Help: "Members that are up"},
	{Name: "messages_persistent", Help: "Messages stored on disk"},
	{Name: "messages_ram", Help: "Messages whose body is in memory"},
	{Name: "messages_ready_ram", Help: "Ready messages whose body is in memory"},
	{Name: "messages_unacknowledged_ram", Help: "Unacknowledged messages whose body is in memory"},
	{Name: "message_bytes", Help: "Total size of the messages"},
	{Name: "message_bytes_ready", Help: "Size of the ready messages"},
	{Name: "message_bytes_unacknowledged", Help: "Size of the unacknowledged messages"},
	{Name: "message_bytes_ram", Help: "Size of the messages in memory"},
	{Name: "message_bytes_persistent", Help: "Size of the messages stored on disk"},
	{Name: "memory", Help: "Memory used by the queue, in bytes"},
	{Name: "consumer_capacity", Help: "Fraction of the time in which consumers could accept a message"},
	{Name: "consumer_utilisation", Help: "Same as consumer_capacity"},
	{Name: "head_message_timestamp", Help: "Timestamp property of the first message"},
	{Name: "idle_since", Help: "Time at which the queue became idle"},
	{Name: "oldest_message_age", Help: "Seconds since the oldest message entered the queue"},
	{Name: "oldest_message_age_lower_bound", Help: "Whether that message may be older than reported"},
	{Name: "backlog_trend", Help: "growing, draining or steady, over the last minute"},
	{Name: "backlog_rate", Help: "Change in the number of messages per second"},
	{Name: "time_to_empty", Help: "Seconds until a draining queue is empty"},
	{Name: "paused_at", HTTP: func(q *meta.Queue) any { return when(q.IsPaused(), q.PausedMs) }},
	{Name: "former_declarations", HTTP: formerDeclarations},
	{Name: "delivery_limit", HTTP: deliveryLimit},
	{Name: "internal", HTTP: func(q *meta.Queue) any { return false }},
	{Name: "internal_owner", HTTP: func(q *meta.Queue) any { return false }},
}}

func replicatedGroup(q *meta.Queue) any {
	_, isLocal := q.Group.Local()
	return when(!isLocal, uint64(q.Group))
}

func deliveryLimit(q *meta.Queue) any {
	n, ok := q.EffectiveArgs().Int("x-delivery-limit")
	return when(ok, n)
}

func formerDeclarations(q *meta.Queue) any {
	var all []map[string]any
	for _, f := range api.FormerDeclarations(q.Former) {
		all = append(all, map[string]any{"durable": f.Durable, "arguments": f.Arguments, "replaced_at": f.ReplacedMs, "last_used_at": f.LastUsedMs})
	}
	return when(len(all) > 0, all)
}

// formatFormerUse returns when a client last used any former declaration of a queue, or "" if the queue has none.
func formatFormerUse(q *meta.Queue) string {
	var lastMs int64
	for _, f := range q.Former {
		lastMs = max(lastMs, f.LastUsedMs)
	}

	switch {
	case len(q.Former) == 0:
		return ""
	case lastMs == 0:
		return "never"
	}
	return time.UnixMilli(lastMs).UTC().Format(time.RFC3339)
}
