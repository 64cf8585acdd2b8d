package command

import (
	"context"
	"maps"
	"strconv"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/column"
	"warren/management/diagnosis"
)

// Queues operates on whole queues.
type Queues interface {
	// QueueStatus fetches a queue's counts from its leader.
	QueueStatus(ctx context.Context, q *meta.Queue) api.Queue
	// QueueStatuses fetches the counts of many queues, without waiting long for those that are unavailable.
	QueueStatuses(ctx context.Context, queues []*meta.Queue) []api.Queue
	// DeleteQueue and PurgeQueue return the number of ready messages that they removed.
	DeleteQueue(ctx context.Context, operator string, q *meta.Queue, ifUnused, ifEmpty bool) (messages uint32, err error)
	PurgeQueue(ctx context.Context, q *meta.Queue) (messages uint32, err error)
	// PauseQueue stops or resumes the deliveries of a queue.
	PauseQueue(ctx context.Context, q *meta.Queue, paused bool) error
	// RegroupQueue moves a durable queue to another group while clients use it; group 0 selects the group
	// with the fewest queues. Rebalance starts to spread queues evenly over groups.
	RegroupQueue(ctx context.Context, q *meta.Queue, group uint64) error
	Rebalance(ctx context.Context) error
}

// History has the sampled statistics of the cluster.
type History interface {
	// Trends returns one entry for each object, which is nil if the object is unknown.
	Trends(ctx context.Context, refs []api.ObjectRef, r api.Ranges) []api.Trends
}

// queueTask runs the commands for queues.
type queueTask struct {
	*task
	queues  Queues
	history History
	streams api.Streams
	doctor  *diagnosis.Doctor
}

func (queueTask) Bind(t *task, n *Node) queueTask {
	return queueTask{t, n.Queues, n.History, n.Streams, n.Doctor}
}

func queueListCommands() []Command {
	return []Command{
		{
			Name: "list_queues", Group: GroupQueues, Args: "[<column> ...]",
			Help: "List the queues of a vhost",
			Details: "A queue whose leader is missing or does not respond has the state down, and its counts are empty.\n" +
				"If several of --online, --offline and --local are given, queues that match any of them are listed.",
			Examples: []string{"list_queues", "list_queues --vhost shop name messages_ready consumers", "list_queues --formatter json name leader"},
			NumArgs:  Count{0, -1},
			Options: []Option{
				{Name: "online", Default: false, Help: "List queues whose leader responds"},
				{Name: "offline", Default: false, Help: "List queues whose leader does not respond"},
				{Name: "local", Default: false, Help: "List queues led by this node"},
			},
			AllowedTo: VHostUsers,
			Do:        newAction(queueTask.listQueues),
			Columns:   termsOf(column.Queues)[:2],
			Optional:  termsOf(column.Queues)[2:],
			Empty: []string{"disk_reads", "disk_writes", "owner_pid", "exclusive_consumer_pid", "exclusive_consumer_tag",
				"slave_pids", "synchronised_slave_pids", "mirror_pids", "synchronised_mirror_pids"},
			Banner: bannerf("Listing queues for vhost %s ...", vhostName),
		},
		{
			Name: "list_removals", Group: GroupQueues, Args: "[<queue>]",
			Help:      "Show how many messages have left each queue, and why",
			Details:   "Without <queue>, all queues of the vhost are listed.",
			Examples:  []string{"list_removals orders"},
			NumArgs:   Count{0, 1},
			AllowedTo: VHostUsers,
			Do:        newAction(queueTask.listRemovals, requireVHost),
			Columns: []Term{
				{"name", "Queue name"},
				{"enqueued", "Messages that have entered the queue"},
				{"present", "Messages still in the queue"},
				{"removed", "Messages that have left the queue"},
				{"reasons", "Number of removed messages for each reason, such as acknowledged or expired"},
			},
			Banner: bannerf("Listing removals from queues in vhost %s ...", vhostName),
		},
		{
			Name: "list_unresponsive_queues", Group: GroupQueues, Args: "[<column> ...]",
			Help:     "List queues whose leader is missing or does not respond",
			Examples: []string{"list_unresponsive_queues --queue-timeout 5 name pid"},
			NumArgs:  Count{0, -1},
			Options: []Option{
				{Name: "local", Default: false, Help: "Check only queues with a replica on this node"},
				{Name: "queue-timeout", Integer: true, Unit: typed.Seconds, Value: "<seconds>", Help: "Time to wait for each leader, from 1 to 20 (default 15)"},
			},
			Do:      newAction(queueTask.listUnresponsiveQueues, requireVHost),
			Columns: []Term{{"name", "Queue name"}},
			Optional: []Term{
				{"durable", "Whether the queue survives restarts"},
				{"auto_delete", "Whether the queue is deleted when its last consumer leaves"},
				{"arguments", "Queue arguments"},
				{"pid", "Raft group of a replicated queue, or the node that hosts any other queue"},
			},
			Banner: bannerf("Listing unresponsive queues for vhost %s ...", vhostName),
		},
	}
}

// listRemovals lists each queue's removed messages by reason. If a queue's leader does not report them, the
// row has only a name.
func (t queueTask) listRemovals(ctx context.Context) (r api.Reply, err error) {
	var refs []api.ObjectRef
	for q := range t.view.EachQueue(t.VHost) {
		if len(t.Args) == 0 || q.Name == t.arg(0) {
			refs, r.Rows = append(refs, api.ObjectRef{Kind: api.ObjectQueue, ID: uint64(q.ID)}), append(r.Rows, api.Row{"name": q.Name})
		}
	}
	if len(t.Args) > 0 && len(refs) == 0 {
		return r, t.errNoSuchQueue()
	}
	for i, trends := range t.history.Trends(ctx, refs, api.Ranges{}) {
		if n := trends.Removals(); n != nil {
			row := r.Rows[i]
			row["enqueued"], row["present"], row["removed"], row["reasons"] = n.Enqueued(), n.Present, n.Removed.Total(), maps.Collect(n.Reasons())
		}
	}
	return r, ctx.Err()
}

// replicaNodes returns the nodes that have a replica of a queue, and those of them that are up.
func replicaNodes(v *meta.View, q *meta.Queue, names map[string]string, alive map[string]bool) (all, up []string) {
	all, up = []string{}, []string{}
	g := v.Group(q.Group)
	if g == nil {
		return all, up
	}
	for _, id := range g.Replicas {
		all = append(all, names[string(id)])
		if alive[string(id)] {
			up = append(up, names[string(id)])
		}
	}
	return all, up
}

// addCounts adds the counts from a queue's leader to a row, and reports whether the leader responded.
func addCounts(row api.Row, st api.Queue, names map[string]string) (responded bool) {
	row["state"], row["leader"], row["pid"] = "down", names[st.Leader], names[st.Leader]
	if st.Ready < 0 {
		return false
	}
	row["state"] = "running"
	row["messages"], row["messages_ready"], row["messages_unacknowledged"] = st.Ready+st.Unacked, st.Ready, st.Unacked
	row["messages_scheduled"], row["messages_retrying"], row["consumers"] = st.Scheduled, st.Retrying, st.Consumers
	return true
}

func queueChangeCommands() []Command {
	return []Command{
		{
			Name: "delete_queue", Group: GroupQueues, Args: "<queue>",
			Help:     "Delete a queue and its messages",
			Details:  "The trash keeps a durable queue or a stream, with its bindings and messages: see undo.",
			Examples: []string{"delete_queue --if-empty orders"},
			NumArgs:  Count{1, 1},
			Options: []Option{
				{Name: "if-empty", Letter: "e", Default: false, Help: "Delete the queue only if it has no messages"},
				{Name: "if-unused", Letter: "u", Default: false, Help: "Delete the queue only if it has no consumers"},
				permanentDeletionOption(),
			},
			Do:     newAction(queueTask.deleteQueue),
			Banner: bannerf("Deleting queue '%s' on vhost '%s' ...", bannerArg(0), vhostName),
		},
		{
			Name: "purge_queue", Group: GroupQueues, Args: "<queue>",
			Help:     "Delete all ready messages in a queue",
			Details:  "Unacknowledged messages are not affected. The trash keeps the messages of a durable queue: see undo.",
			Examples: []string{"purge_queue --vhost shop orders"},
			NumArgs:  Count{1, 1},
			Options:  []Option{permanentOption()},
			Do:       newAction(queueTask.purgeQueue),
			Banner:   bannerf("Purging queue '%s' in vhost '%s' ...", bannerArg(0), vhostName),
		},
		{
			Name: "pause_queue", Group: GroupQueues, Args: "<queue>",
			Help: "Stop the deliveries of a queue until resume_queue",
			Details: "Consumers stay connected and can settle the messages that they hold. basic.get finds the queue empty.\n" +
				"Publishing, expiry, length limits and dead-lettering continue. Streams cannot be paused.",
			Examples: []string{"pause_queue --vhost shop orders"},
			NumArgs:  Count{1, 1},
			Do:       newAction(queueTask.pauseQueue),
			Banner:   bannerf("Pausing queue '%s' in vhost '%s' ...", bannerArg(0), vhostName),
		},
		{
			Name: "resume_queue", Group: GroupQueues, Args: "<queue>",
			Help:     "Resume the deliveries of a paused queue",
			Examples: []string{"resume_queue --vhost shop orders"},
			NumArgs:  Count{1, 1},
			Do:       newAction(queueTask.resumeQueue),
			Banner:   bannerf("Resuming queue '%s' in vhost '%s' ...", bannerArg(0), vhostName),
		},
		{
			Name: "move_queue", Group: GroupQueues, Args: "<queue> [<group>]",
			Help:     "Move a queue to another Raft group while clients use it",
			Details:  "<group> is a group number, as shown by 'status'. The default is the group with the fewest queues.",
			Examples: []string{"move_queue orders", "move_queue orders 5"},
			NumArgs:  Count{1, 2},
			Do:       newAction(queueTask.moveQueue),
			Seconds:  moveQueueTimeoutSeconds, LongRunning: true,
			Banner: bannerf("Moving queue '%s' in vhost '%s' to another group ...", bannerArg(0), vhostName),
		},
	}
}

// moveQueueTimeoutSeconds is the default timeout of move_queue, which may copy many messages.
const moveQueueTimeoutSeconds = 60 * 60

// errNoSuchQueue returns the message and exit code of rabbitmqctl's delete_queue.
func (t *task) errNoSuchQueue() error {
	return api.Refused(api.ExitUsage, "No such queue was found: '%s' in vhost '%s'", t.arg(0), t.VHost)
}

func (t queueTask) moveQueue(ctx context.Context) (api.Reply, error) {
	q := t.view.Queue(t.VHost, t.arg(0))
	if q == nil {
		return api.Reply{}, t.errNoSuchQueue()
	}
	targetGroup := uint64(0)
	if text := t.arg(1); text != "" {
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil || n == 0 {
			return api.Reply{}, api.Refused(api.ExitUsage, "the group must be a positive integer, not %s. Use 'status' to see the groups", strconv.Quote(text))
		}
		targetGroup = n
	}
	return api.Reply{}, t.queues.RegroupQueue(ctx, q, targetGroup)
}

func (t queueTask) deleteQueue(ctx context.Context) (api.Reply, error) {
	q := t.view.Queue(t.VHost, t.arg(0))
	if q == nil {
		return api.Reply{}, t.errNoSuchQueue()
	}
	_, err := t.queues.DeleteQueue(ctx, t.operator.Name, q, t.Options["if-unused"] != "", t.Options["if-empty"] != "")
	return api.Reply{Trash: t.removal.OfQueue(t.metadata.View(), q)}, err
}

func (t queueTask) purgeQueue(ctx context.Context) (api.Reply, error) {
	q := t.view.Queue(t.VHost, t.arg(0))
	if q == nil { // rabbitmqctl's message
		return api.Reply{}, api.Refused(api.ExitData, "Object (queue, stream, exchange, etc) was not found: queue '%s' in vhost '%s'", t.arg(0), t.VHost)
	}

	purged, err := t.queues.PurgeQueue(ctx, q)
	if purged == 0 {
		return api.Reply{}, err
	}
	return api.Reply{Trash: t.removal.OfMessages(t.metadata.View(), q)}, err
}

func (t queueTask) pauseQueue(ctx context.Context) (api.Reply, error) { return t.setPaused(ctx, true) }
func (t queueTask) resumeQueue(ctx context.Context) (api.Reply, error) {
	return t.setPaused(ctx, false)
}

func (t queueTask) setPaused(ctx context.Context, paused bool) (api.Reply, error) {
	q := t.view.Queue(t.VHost, t.arg(0))
	if q == nil {
		return api.Reply{}, t.errNoSuchQueue()
	}
	return api.Reply{}, t.queues.PauseQueue(ctx, q, paused)
}
