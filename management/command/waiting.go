package command

import (
	"context"
	"fmt"

	"warren/fsm/meta"
	"warren/management/api"
)

func waitingMessageCommands() []Command {
	return []Command{
		{
			Name: "list_waiting_messages", Group: GroupMessages,
			Help:     "List the messages that wait for a full or missing queue",
			Details:  "Each row counts the messages of one source that wait for the same queues. A warning names the groups that did not respond.",
			Examples: []string{"list_waiting_messages --vhost shop"},
			Do:       newAction(messageTask.listWaiting),
			Columns: []Term{
				{"source", "Queue or delayed exchange that the messages come from; empty for MQTT"},
				{"kind", "dead_letters, delayed, committed (by an atomic transaction), mqtt or moved"},
				{"destinations", "Queues that have not accepted the messages; empty if they are unroutable"},
				{"messages", "Number of messages"},
				{"seconds", "Longest wait; it restarts when the source gets a new leader"},
			},
			Banner: bannerf("Listing waiting messages in vhost %s ...", vhostName),
		},
		{
			Name: "drop_waiting_messages", Group: GroupMessages, Args: "<queue> ...",
			Help: "Delete the messages that wait for full queues",
			Details: "A message is deleted if all of its remaining destinations are among the named queues; list_waiting_messages shows them. " +
				"The messages in those queues, and those of move_messages, are not affected.",
			Examples:    []string{"drop_waiting_messages --vhost shop orders.dead"},
			NumArgs:     Count{1, -1},
			Options:     []Option{permanentOption()},
			LongRunning: true,
			Do:          newAction(messageTask.dropWaiting),
			Banner:      bannerf("Dropping waiting messages in vhost %s ...", vhostName),
		},
	}
}

func (t messageTask) listWaiting(ctx context.Context) (api.Reply, error) {
	err := requireVHost(t.task)
	if err != nil {
		return api.Reply{}, err
	}
	list, err := t.messages.ListWaiting(ctx, t.VHost)
	r := api.Reply{Rows: []api.Row{}, Warning: list.Warning}
	for _, w := range list.Items {
		r.Rows = append(r.Rows, api.Row{"source": w.Source, "kind": string(w.Kind), "destinations": w.Destinations, "messages": w.Messages, "seconds": w.Seconds})
	}
	return r, err
}

func (t messageTask) dropWaiting(ctx context.Context) (api.Reply, error) {
	var queues []*meta.Queue
	for i := range t.Args {
		q, err := t.queueFromArg(i)
		if err != nil {
			return api.Reply{}, err
		}
		queues = append(queues, q)
	}
	dropped, err := t.messages.DropWaiting(ctx, t.caller(), t.VHost, queues)
	if err != nil && dropped > 0 {
		err = PartialError{err}
	}

	r := api.Reply{Message: fmt.Sprintf("Waiting messages dropped: %d", dropped)}
	if dropped > 0 {
		r.Trash = t.removal.OfMessages(t.metadata.View(), nil)
	}
	return r, err
}
