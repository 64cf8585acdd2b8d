package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/tail"
)

// Messages reads the messages of queues and delayed exchanges. Each method with a caller checks its permissions.
type Messages interface {
	// Browse reads messages from the queue's leader without affecting its consumers.
	Browse(ctx context.Context, caller api.Caller, q *meta.Queue, req api.Browse) (api.Browsed, error)
	// Tally counts all messages of a queue by a header.
	Tally(ctx context.Context, caller api.Caller, q *meta.Queue, req api.Tally) (api.Tallied, error)
	// ListDelayed returns the messages of a delayed exchange that are due next, or the one with an ID. EndDelay
	// cancels one, or sends it immediately, and reports whether it still existed. The next two do the same for a queue.
	ListDelayed(ctx context.Context, caller api.Caller, x *meta.Exchange, id string) ([]api.Delayed, error)
	EndDelay(ctx context.Context, caller api.Caller, x *meta.Exchange, position uint64, send bool) (bool, error)
	ListScheduled(ctx context.Context, caller api.Caller, q *meta.Queue, id string) ([]api.Delayed, error)
	EndScheduled(ctx context.Context, caller api.Caller, q *meta.Queue, position uint64, send bool) (bool, error)
	// ListWaiting returns all messages of a vhost that wait for their destinations; the caller must filter them.
	ListWaiting(ctx context.Context, vhost string) (api.WaitingList, error)
	// DropWaiting drops the messages that wait only for the given queues. The count is also valid after an error.
	DropWaiting(ctx context.Context, caller api.Caller, vhost string, queues []*meta.Queue) (uint64, error)
}

// messageTask runs the commands that read and move messages.
type messageTask struct {
	*task
	messages Messages
	moves    Mover
}

func (messageTask) Bind(t *task, n *Node) messageTask { return messageTask{t, n.Messages, n.Moves} }

const (
	peekPositionMax  = 100_000 // maximum distance from the head of the queue
	peekPayloadBytes = 64      // as in rabbitmq-queues
	listCountDefault = 50
	listCountMax     = 500
	listPayloadBytes = 256
)

func messageCommands() []Command {
	return []Command{
		{
			Name: "peek", Group: GroupMessages, Args: "<queue> <position>",
			Help: "Show one message without removing it from its queue",
			Details: "Position 1 is the head of the queue. The first 64 bytes of the body are shown. Unlike in RabbitMQ, the command works for " +
				"every queue type.",
			Examples: []string{"peek orders 1"},
			NumArgs:  Count{2, 2},
			Do:       newAction(messageTask.peek),
			Columns:  []Term{{"keys", "Name of the field, property or header"}, {"values", "Its value"}},
			Banner:   bannerf("Peeking at queue %s at position %s ...", bannerArg(0), bannerArg(1)),
		},
		{
			Name: "list_messages", Group: GroupMessages, Args: "<queue>",
			Help: "List, search or count messages without removing them from their queue",
			Details: "With --count-by, the command reads the whole queue. It lists the header's values with the most messages, as many as " +
				"--count allows. The empty value stands for the messages without that header.",
			Examples: []string{"list_messages --order newest --search acme orders", "list_messages --header tenant=acme jobs", "list_messages --count-by tenant jobs"},
			NumArgs:  Count{1, 1},
			Options: []Option{
				{Name: "from", Integer: true, Value: "<position>", Help: "Start at this value of the position column"},
				{Name: "order", Value: "oldest|newest", Help: "List the oldest or the newest messages first (default oldest)"},
				{Name: "count", Default: listCountDefault, Value: "<n>", Help: "List at most n messages, up to 500 (default 50)"},
				{Name: "search", Value: "<text>", Help: "List only messages with this text in the routing key, properties or body"},
				headerOption(),
				{Name: "count-by", Value: "<header>", Help: "Count the messages for each value of this header", IsNew: true, Seconds: tallySeconds},
			},
			LongRunning: true,
			Do:          newAction(messageTask.listMessages), Local: showMessages,
			Columns: []Term{
				{"position", "Sequence number of the message, which never changes; use it with --from or move_messages --positions"},
				{"state", "ready, unacknowledged, waiting (for a delayed retry), scheduled or leaving (being removed)"},
				{"redelivered", "Whether the message has been delivered before"},
				{"exchange", "Exchange that the message was published to"},
				{"routing_key", "Routing key"},
				{"properties", "Properties and headers"},
				{"payload_bytes", "Body size in bytes"},
				{"payload", "First 256 bytes of the body"},
			},
			Banner: bannerf("Listing messages of queue %s in vhost %s ...", bannerArg(0), vhostName),
		},
	}
}

func (t messageTask) caller() api.Caller { return api.Caller{User: *t.operator, Command: true} }

func (t messageTask) queueFromArg(i int) (*meta.Queue, error) {
	if err := requireVHost(t.task); err != nil {
		return nil, err
	}
	q := t.view.Queue(t.VHost, t.arg(i))
	if q == nil {
		return nil, api.Refused(api.ExitData, "Queue '%s' does not exist in vhost '%s'", t.arg(i), t.VHost)
	}
	return q, nil
}

// peek shows one message in the format of rabbitmq-queues: one row per field.
func (t messageTask) peek(ctx context.Context) (r api.Reply, err error) {
	q, err := t.queueFromArg(0)
	if err != nil {
		return r, err
	}
	position, err := strconv.Atoi(t.arg(1))
	if err != nil || position < 1 || position > peekPositionMax {
		return r, api.Refused(api.ExitUsage, "position value must be a positive integer, at most %d. For later messages, use list_messages --from", peekPositionMax)
	}
	page, err := t.messages.Browse(ctx, t.caller(), q, api.Browse{Skip: uint64(position - 1), Count: 1, BodyBytes: peekPayloadBytes})
	if err != nil {
		return r, err
	}
	if len(page.Items) == 0 {
		return r, api.Refused(api.ExitData, "There is no message at position %d of queue '%s'", position, q.Name)
	}
	m := &page.Items[0]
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

// listMessages lists messages. A search continues until it has enough results or times out.
func (t messageTask) listMessages(ctx context.Context) (r api.Reply, err error) {
	q, err := t.queueFromArg(0)
	if err != nil {
		return r, err
	}
	req := api.Browse{Search: t.Options["search"], Count: listCountDefault, BodyBytes: listPayloadBytes}
	switch order := t.Options["order"]; order {
	case "", "oldest":
	case "newest":
		req.Newest = true
	default:
		return r, api.Refused(api.ExitUsage, "--order must be oldest or newest, not '%s'", order)
	}
	if text := t.Options["from"]; text != "" {
		if req.From, err = strconv.ParseUint(text, 10, 64); err != nil {
			return r, api.Refused(api.ExitUsage, "--from must be a position, not '%s'", text)
		}
	}
	if text := t.Options["count"]; text != "" {
		if req.Count, err = strconv.Atoi(text); err != nil || req.Count < 1 || req.Count > listCountMax {
			return r, api.Refused(api.ExitUsage, "--count must be a number from 1 to %d, not '%s'", listCountMax, text)
		}
	}
	if req.Header, err = t.headerMatch(); err != nil {
		return r, err
	}
	if _, isCounting := t.Options["count-by"]; isCounting {
		return t.countMessages(ctx, q, req)
	}

	r.Rows = []api.Row{}
	for {
		page, err := t.messages.Browse(ctx, t.caller(), q, req)
		if err != nil && ctx.Err() != nil && req.From > 0 {
			return r, api.Refused(api.ExitUnavailable, "the search timed out before the end of the queue: continue with --from %d", req.From)
		}
		if err != nil {
			return r, err
		}
		for i := range page.Items {
			r.Rows = append(r.Rows, messageRow(&page.Items[i]))
		}
		if req.Count -= len(page.Items); req.Count <= 0 || page.Next == nil {
			return r, nil
		}
		req.From = *page.Next
	}
}

func messageRow(m *api.Message) api.Row {
	payload, _ := m.Readable()
	if m.Truncated {
		payload = fmt.Sprint(payload, "…")
	}
	return api.Row{
		"position": m.Position, "state": m.State, "redelivered": m.Redelivered, "exchange": m.Exchange, "routing_key": m.RoutingKey,
		"properties": m.Properties, "payload_bytes": m.PayloadBytes, "payload": payload,
	}
}

// Tails serves the polls of live tails.
type Tails interface {
	// Tail checks the caller's permissions, and returns the messages since the previous poll.
	Tail(ctx context.Context, caller api.Caller, req api.Tail) (api.Tailed, error)
}

// tailTask runs one poll.
type tailTask struct {
	messageTask
	tails Tails
}

func (tailTask) Bind(t *task, n *Node) tailTask { return tailTask{messageTask{}.Bind(t, n), n.Tails} }

func tailCommands() []Command {
	return []Command{{
		Name: "tail", Group: GroupMessages, Args: "[<queue>]",
		Help: "Print messages as they reach a queue or an exchange",
		Details: "Each line has the time, the state, the exchange, the routing key and the first 256 bytes of the body. " +
			"--formatter json prints one object per line, with the properties and the first 8 KiB.\n" +
			"The command consumes nothing, and runs until Ctrl-C, --count or --timeout (default 24 hours). " +
			"It reports skipped messages and unobserved nodes on standard error.",
		Examples: []string{"tail orders", "tail --exchange events --routing-key 'order.#' --search acme --count 10"},
		NumArgs:  Count{0, 1},
		Options: []Option{
			{Name: "exchange", Value: "<exchange>", Help: "Tail this exchange instead of a queue"},
			{Name: "routing-key", Value: "<pattern>", Help: "Print only routing keys that match this topic pattern"},
			{Name: "search", Value: "<text>", Help: "Print only messages with this text in the routing key, properties or first 8 KiB of the body"},
			{Name: "count", Default: listCountDefault, Value: "<n>", Help: "Exit after n messages (default: no limit)"},
		},
		Seconds: 24 * 60 * 60, ReadOnly: true, Formatter: "json",
		Do: newAction(tailTask.pollTail), Local: followTail,
	}}
}

func (t tailTask) pollTail(ctx context.Context) (r api.Reply, err error) {
	req := api.Tail{Pattern: t.Options["routing-key"], Search: t.Options["search"], Cursor: t.Options["cursor"], Close: t.Options["close"] != ""}
	name, isExchange := t.Options["exchange"]
	switch {
	case isExchange == (len(t.Args) == 1):
		err = api.Refused(api.ExitUsage, "Give either a queue or --exchange")
	case isExchange:
		req.Exchange, err = t.findExchange(name)
	default:
		req.Queue, err = t.queueFromArg(0)
	}
	if err != nil {
		return r, err
	}
	result, err := t.tails.Tail(ctx, t.caller(), req)
	return api.Reply{Tail: &result}, err
}

func followTail(ctx context.Context, l *Line) error {
	f := tail.Follower{Print: l.Print, Warn: l.warn, JSON: l.formatter() == "json"}
	if l.Explicit["count"] { // the option's default applies only to list_messages
		if f.Count, _ = strconv.Atoi(l.option("count")); f.Count < 1 { // the flag is a number
			return client.Fail(api.ExitUsage, "--count must be 1 or more")
		}
	}
	f.Poll = func(ctx context.Context, cursor string, last bool) (*api.Tailed, error) {
		req := l.buildRequest()
		if req.Options["cursor"] = cursor; last {
			req.Options["close"] = "true"
		}
		reply, err := l.Nodes.Send(ctx, req)
		if err == nil && reply.Tail == nil {
			err = client.Fail(api.ExitSoftware, "the node's response has no tail")
		}
		return reply.Tail, err
	}
	f.Banner = "Tailing queue " + bannerArg(0)(l)
	if l.Explicit["exchange"] {
		f.Banner = "Tailing exchange " + l.option("exchange")
	}
	f.Banner += " in vhost " + l.vhost() + " ... Press Ctrl-C to stop."
	return f.Run(ctx)
}
