package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"warren/fsm/meta"
	"warren/management/api"
)

const (
	peekPositionMax  = 100_000 // how far from its head a queue can be peeked at
	peekPayloadBytes = 64      // that are shown, as rabbitmq-queues does
	messagesShown    = 50
	messagesShownMax = 500
	listPayloadBytes = 256
)

// messages are the commands that look into queues, and leave them as they are.
func messages() []Command {
	return []Command{
		{
			Name: "peek", Args: "<queue> <position>", Help: "The message that is so far from the head of a queue, from 1 on; it stays there",
			Takes:   Count{2, 2},
			Do:      (*task).peek,
			Columns: []string{"keys", "values"},
			Banner:  says("Peeking at queue %s at position %s ...", arg(0), arg(1)),
		},
		{
			Name: "list_messages", Args: "[--from <position>] [--order oldest|newest] [--count <n>] [--search <text>] <queue>",
			Help:  "Messages of a queue, which stay there",
			Takes: Count{1, 1}, Options: []Option{{Name: "from", Whole: true}, {Name: "order"}, {Name: "count", Default: messagesShown}, {Name: "search"}},
			Do:      (*task).listMessages,
			Columns: []string{"position", "state", "redelivered", "exchange", "routing_key", "properties", "payload_bytes", "payload"},
			Banner:  says("Listing messages of queue %s in vhost %s ...", arg(0), inVHost),
		},
	}
}

func (t *task) caller() api.Caller { return api.Caller{User: *t.operator, Command: true} }

// queue is the one that an argument names.
func (t *task) queue(i int) (*meta.Queue, error) {
	if err := t.mustHaveVHost(); err != nil {
		return nil, err
	}
	q := t.view.Queue(t.VHost, t.arg(i))
	if q == nil {
		return nil, api.Refused(api.ExitData, "Queue '%s' does not exist in vhost '%s'", t.arg(i), t.VHost)
	}
	return q, nil
}

// peek shows one message as rabbitmq-queues does: a line for each thing that is known.
func (t *task) peek(ctx context.Context) (r api.Reply, err error) {
	q, err := t.queue(0)
	if err != nil {
		return r, err
	}
	at, err := strconv.Atoi(t.arg(1))
	if err != nil || at < 1 || at > peekPositionMax {
		return r, api.Refused(api.ExitUsage, "position value must be a positive integer, at most %d: list_messages --from goes further", peekPositionMax)
	}
	found, err := t.node.Browse(ctx, t.caller(), q, api.Browse{Skip: uint64(at - 1), Count: 1, BodyBytes: peekPayloadBytes})
	if err != nil {
		return r, err
	}
	if len(found.Items) == 0 {
		return r, api.Refused(api.ExitData, "There is no message at position %d of queue '%s'", at, q.Name)
	}
	m := &found.Items[0]
	add := func(key string, value any) { r.Rows = append(r.Rows, api.Row{"keys": key, "values": value}) }
	add("payload (max 64 bytes)", m.Payload)
	add("exchange", m.Exchange)
	add("routing_keys", []string{m.RoutingKey})
	for _, key := range slices.Sorted(maps.Keys(m.Properties)) {
		if headers, ok := m.Properties[key].(map[string]any); ok {
			for _, name := range slices.Sorted(maps.Keys(headers)) {
				add("header."+name, headers[name])
			}
			continue
		}
		add(key, m.Properties[key])
	}
	return r, nil
}

// listMessages lists messages. A search goes on until there is enough, or its time is over.
func (t *task) listMessages(ctx context.Context) (r api.Reply, err error) {
	q, err := t.queue(0)
	if err != nil {
		return r, err
	}
	ask := api.Browse{Search: t.Options["search"], Count: messagesShown, BodyBytes: listPayloadBytes}
	switch order := t.Options["order"]; order {
	case "", "oldest":
	case "newest":
		ask.Newest = true
	default:
		return r, api.Refused(api.ExitUsage, "--order is oldest or newest, not '%s'", order)
	}
	if text := t.Options["from"]; text != "" {
		if ask.From, err = strconv.ParseUint(text, 10, 64); err != nil {
			return r, api.Refused(api.ExitUsage, "--from is a position, not '%s'", text)
		}
	}
	if text := t.Options["count"]; text != "" {
		if ask.Count, err = strconv.Atoi(text); err != nil || ask.Count < 1 || ask.Count > messagesShownMax {
			return r, api.Refused(api.ExitUsage, "--count is a number from 1 to %d, not '%s'", messagesShownMax, text)
		}
	}
	r.Rows = []api.Row{}
	for {
		found, err := t.node.Browse(ctx, t.caller(), q, ask)
		if err != nil && ctx.Err() != nil && ask.From > 0 {
			return r, api.Refused(api.ExitUnavailable, "not all of the queue was searched in time: go on with --from %d", ask.From)
		}
		if err != nil {
			return r, err
		}
		for i := range found.Items {
			r.Rows = append(r.Rows, messageRow(&found.Items[i]))
		}
		if ask.Count -= len(found.Items); ask.Count <= 0 || found.Next == nil {
			return r, nil
		}
		ask.From = *found.Next
	}
}

func messageRow(m *api.Message) api.Row {
	payload := m.Payload
	if m.Truncated {
		payload = fmt.Sprint(payload, "…")
	}
	return api.Row{
		"position": m.Position, "state": m.State, "redelivered": m.Redelivered, "exchange": m.Exchange, "routing_key": m.RoutingKey,
		"properties": m.Properties, "payload_bytes": m.PayloadBytes, "payload": payload,
	}
}
