package command

import (
	"context"
	"strconv"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
)

func exchangeCommands() []Command {
	return []Command{
		{
			Name: "list_exchanges", Group: GroupQueues, Args: "[<column> ...]",
			Help:      "List the exchanges of a vhost",
			Examples:  []string{"list_exchanges name type policy"},
			NumArgs:   Count{0, -1},
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listExchanges, requireVHost),
			Columns:   termsOf(column.Exchanges)[:2],
			Optional:  termsOf(column.Exchanges)[2:],
			Banner:    bannerf("Listing exchanges for vhost %s ...", vhostName),
		},
		{
			Name: "list_bindings", Group: GroupQueues, Args: "[<column> ...]",
			Help:      "List the bindings of a vhost",
			Examples:  []string{"list_bindings source_name destination_name routing_key"},
			NumArgs:   Count{0, -1},
			AllowedTo: VHostUsers,
			Do:        newAction((*task).listBindings, requireVHost),
			Columns:   termsOf(column.Bindings)[:6],
			Optional:  termsOf(column.Bindings)[6:],
			Banner:    bannerf("Listing bindings for vhost %s...", vhostName),
		},
	}
}

func (t *task) listExchanges(context.Context) (r api.Reply, err error) {
	for x := range t.view.EachExchange(t.VHost) {
		t.addRow(&r, column.Exchanges.Row(x))
	}
	return r, nil
}

// listBindings lists the bindings of a vhost, starting with the implicit ones of the default exchange.
func (t *task) listBindings(context.Context) (r api.Reply, err error) {
	row := func(b *meta.Binding) api.Row { return column.Bindings.Row(column.Binding{Binding: b}) }
	for q := range t.view.EachQueue(t.VHost) {
		t.addRow(&r, row(&meta.Binding{VHost: q.VHost, Destination: q.Name, Key: q.Name}))
	}
	for b := range t.view.EachBinding(t.VHost) {
		t.addRow(&r, row(b))
	}
	return r, nil
}

func delayedMessageCommands() []Command {
	return []Command{
		{
			Name: "list_delayed_messages", Group: GroupMessages, Args: "<exchange>",
			Help:     "List the next 1000 messages due in a delayed exchange",
			Examples: []string{"list_delayed_messages reminders"},
			NumArgs:  Count{1, 1},
			Do:       newAction(messageTask.listDelayed),
			Columns: []Term{
				{"position", "Sequence number of the message, for cancel_delayed_message and send_delayed_message"},
				{"due", "Time at which the message will be routed, in UTC"},
				{"routing_key", "Routing key"},
				{"payload_bytes", "Body size in bytes"},
			},
			Banner: bannerf(`Listing delayed messages of exchange "%s" in vhost "%s" ...`, bannerArg(0), vhostName),
		},
		{
			Name: "cancel_delayed_message", Group: GroupMessages, Args: "<exchange> <position>",
			Help:     "Delete a delayed message",
			Details:  "list_delayed_messages shows the positions.",
			Examples: []string{"cancel_delayed_message reminders 42"},
			NumArgs:  Count{2, 2},
			Options:  []Option{permanentOption()},
			Do:       newAction(messageTask.sendOrCancelDelayed),
			Banner:   bannerf(`Dropping delayed message %s of exchange "%s" in vhost "%s" ...`, bannerArg(1), bannerArg(0), vhostName),
		},
		{
			Name: "send_delayed_message", Group: GroupMessages, Args: "<exchange> <position>",
			Help:     "Route a delayed message immediately",
			Details:  "list_delayed_messages shows the positions.",
			Examples: []string{"send_delayed_message reminders 42"},
			NumArgs:  Count{2, 2},
			Do:       newAction(messageTask.sendOrCancelDelayed),
			Banner:   bannerf(`Sending delayed message %s of exchange "%s" in vhost "%s" ...`, bannerArg(1), bannerArg(0), vhostName),
		},
	}
}

func (t messageTask) exchangeFromArg() (*meta.Exchange, error) { return t.findExchange(t.arg(0)) }

func (t messageTask) findExchange(name string) (*meta.Exchange, error) {
	if err := requireVHost(t.task); err != nil {
		return nil, err
	}
	x := t.view.Exchange(t.VHost, name)
	if x == nil {
		return nil, api.Refused(api.ExitUnavailable, "no exchange '%s' in vhost '%s'", name, t.VHost)
	}
	return x, nil
}

func (t messageTask) listDelayed(ctx context.Context) (r api.Reply, err error) {
	x, err := t.exchangeFromArg()
	if err != nil {
		return r, err
	}
	delayedMessages, err := t.messages.ListDelayed(ctx, t.caller(), x)
	for _, d := range delayedMessages {
		r.Rows = append(r.Rows, api.Row{
			"position": d.Position, "due": time.UnixMilli(d.DueMs).UTC().Format(time.RFC3339), "routing_key": d.RoutingKey, "payload_bytes": d.PayloadBytes,
		})
	}
	return r, err
}

func (t messageTask) sendOrCancelDelayed(ctx context.Context) (r api.Reply, err error) {
	x, err := t.exchangeFromArg()
	if err != nil {
		return r, err
	}
	position, err := strconv.ParseUint(t.arg(1), 10, 64)
	if err != nil {
		return r, api.Refused(api.ExitUsage, "the position must be a number, not '%s'", t.arg(1))
	}
	sends := t.Verb == "send_delayed_message"
	found, err := t.messages.EndDelay(ctx, t.caller(), x, position, sends)
	if found && !sends {
		r.Trash = t.removal.OfMessages(t.metadata.View(), nil)
	}
	if err == nil && !found {
		err = api.Refused(api.ExitUnavailable, "there is no delayed message %d in exchange '%s': it may have been routed already", position, x.Name)
	}
	return r, err
}
