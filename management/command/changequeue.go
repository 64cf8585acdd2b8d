package command

import (
	"context"

	"warren/management/api"
)

func changeQueueCommands() []Command {
	return []Command{{
		Name: "change_queue", Group: GroupQueues, Args: "[<queue>]",
		Help: "Change the arguments of a queue, or make it durable, while clients use it",
		Details: "The queue keeps its messages, bindings and consumers. It accepts both the old and the new declaration until --finish, " +
			"so you can deploy the new version of your program at any time after the change.\n" +
			"A lower limit begins to remove messages at once. They are dead-lettered, or else the trash, if it is on, keeps those of a durable queue. " +
			"A new x-message-ttl applies only to later messages. Repeating the command is safe.\n" +
			"A duration or a size can have a unit, as in 90min or 10GB. If the queue was declared with numbers as texts, as by Terraform, a new value is one too. " +
			"To make it one otherwise, put it in double quotes.\n" +
			"The keys below are the known arguments that can change. The value of any other is read as JSON, or else as text.",
		Examples: []string{
			"change_queue orders --set x-message-ttl=90min --unset x-max-length --dry-run",
			"change_queue orders --set x-dead-letter-exchange= --set x-dead-letter-routing-key=orders.dead",
			"change_queue hello --durable",
			"change_queue orders --finish",
			"change_queue --finish --all --dry-run",
		},
		NumArgs: Count{0, 1},
		Options: []Option{
			{Name: "set", Value: AssignmentPlaceholder, Repeats: true, Help: "Set an argument. The option can be repeated"},
			{Name: "unset", Value: ArgumentPlaceholder, Repeats: true, Help: "Remove an argument. The option can be repeated"},
			{Name: "durable", Default: false, Seconds: moveQueueTimeoutSeconds, Help: "Make a transient queue durable, which copies its messages to the replicas"},
			{Name: "finish", Default: false, Help: "Stop accepting the old declarations, and show when they were last used"},
			{Name: "all", Default: false, Help: "With --finish and without <queue>: finish all changing queues of the vhost"},
			{Name: "dry-run", Default: false, Help: "Show what the command would do, and change nothing"},
			boundOption(),
			permanentOption(),
		},
		Keys:      ChangeableArguments(),
		AllowedTo: VHostUsers, LongRunning: true, UnauditedDryRun: true,
		Do:     newAction(changeTask.changeQueue, requireVHost),
		Banner: changeQueueBanner,
		Local:  runChangeQueue,
	}}
}

// changeTask runs the commands that change the declarations of queues.
type changeTask struct {
	explainTask
	changer QueueChanger
}

func (changeTask) Bind(t *task, n *Node) changeTask {
	return changeTask{explainTask{}.Bind(t, n), n.QueueChanger}
}

// changes lets the tag administrator replace the permissions. Other users need theirs.
func (t changeTask) changes() QueueChanges {
	return QueueChanges{
		Changer:    t.changer,
		Explainer:  t.explainer,
		Metadata:   t.metadata,
		Caller:     api.Caller{User: *t.operator, Command: t.operator.Has("administrator")},
		Visibility: t.view.Visibility,
		Removal:    t.removal,
	}
}

func (t changeTask) changeQueue(ctx context.Context) (api.Reply, error) {
	if err := t.checkChangeOptions(); err != nil {
		return api.Reply{}, err
	}
	if t.Options["all"] != "" {
		return t.finishAllChanges(ctx)
	}

	q := t.view.Queue(t.VHost, t.arg(0))
	if q == nil {
		return api.Reply{}, t.errNoSuchQueue()
	}
	if t.Options["finish"] != "" {
		return t.finishChange(ctx, q)
	}

	change, err := t.parseChange(q)
	if err != nil {
		return api.Reply{}, err
	}

	run := t.changes().Apply
	if t.Options["dry-run"] != "" {
		run = t.changes().Preview
	}
	result, err := run(ctx, t.VHost, change)
	return api.Reply{QueueChange: &result}, markFinal(err)
}
