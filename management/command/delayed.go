package command

import (
	"context"
	"strconv"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
)

// delayedMessages are the commands about messages in exchanges of type x-delayed-message.
func delayedMessages() []Command {
	return []Command{
		{
			Name: "list_delayed_messages", Args: "<exchange>", Help: "The next 1000 that are due in a delayed exchange",
			Takes:   Count{1, 1},
			Do:      (*task).listDelayed,
			Columns: []string{"position", "due", "routing_key", "payload_bytes"},
			Banner:  says(`Listing delayed messages of exchange "%s" in vhost "%s" ...`, arg(0), inVHost),
		},
		{
			Name: "cancel_delayed_message", Args: "<exchange> <position>", Help: "Drop a message that waits",
			Takes:  Count{2, 2},
			Do:     (*task).takeDelayed,
			Banner: says(`Dropping delayed message %s of exchange "%s" in vhost "%s" ...`, arg(1), arg(0), inVHost),
		},
		{
			Name: "send_delayed_message", Args: "<exchange> <position>", Help: "Route a message now that waits",
			Takes:  Count{2, 2},
			Do:     (*task).takeDelayed,
			Banner: says(`Sending delayed message %s of exchange "%s" in vhost "%s" ...`, arg(1), arg(0), inVHost),
		},
	}
}

// exchange is the one that the first argument names.
func (t *task) exchange() (*meta.Exchange, error) {
	if err := t.mustHaveVHost(); err != nil {
		return nil, err
	}
	x := t.view.Exchange(t.VHost, t.arg(0))
	if x == nil {
		return nil, api.Refused(api.ExitUnavailable, "no exchange '%s' in vhost '%s'", t.arg(0), t.VHost)
	}
	return x, nil
}

func (t *task) listDelayed(ctx context.Context) (r api.Reply, err error) {
	x, err := t.exchange()
	if err != nil {
		return r, err
	}
	all, err := t.node.ListDelayed(ctx, t.caller(), x)
	for _, d := range all {
		r.Rows = append(r.Rows, api.Row{
			"position": d.Position, "due": time.UnixMilli(d.DueMs).UTC().Format(time.RFC3339), "routing_key": d.RoutingKey, "payload_bytes": d.PayloadBytes,
		})
	}
	return r, err
}

func (t *task) takeDelayed(ctx context.Context) (r api.Reply, err error) {
	x, err := t.exchange()
	if err != nil {
		return r, err
	}
	position, err := strconv.ParseUint(t.arg(1), 10, 64)
	if err != nil {
		return r, api.Refused(api.ExitUsage, "a position is a number, not '%s'", t.arg(1))
	}
	taken, err := t.node.EndDelay(ctx, t.caller(), x, position, t.Verb == "send_delayed_message")
	if err == nil && !taken {
		err = api.Refused(api.ExitUnavailable, "message %d does not wait in exchange '%s' any more", position, x.Name)
	}
	return r, err
}
