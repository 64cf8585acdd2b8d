package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
)

// Mover moves, copies or deletes messages of a queue in the background.
type Mover interface {
	// BeginMove checks the caller's permissions.
	BeginMove(ctx context.Context, caller api.Caller, q *meta.Queue, o api.MoveOrder) (id string, err error)
	// Moves returns the running and recent moves of all nodes that respond. Move returns one of them, even if
	// its node has stopped. CancelMove reports whether the move's node was reached.
	Moves(ctx context.Context) []api.Move
	Move(ctx context.Context, id string) (m api.Move, found bool)
	CancelMove(ctx context.Context, id string) bool
}

func moveCommands() []Command {
	return []Command{
		{
			Name: "move_messages", Group: GroupMessages, Args: "<queue>",
			Help: "Move, copy or delete messages, or return dead letters to their queues",
			Details: "Give exactly one of --to-origin, --to-queue, --to-exchange and --delete. All messages are selected unless you give " +
				"--positions, --search or --header.\n" +
				"The command waits up to 15 seconds. A longer move continues in the background: see list_moves and cancel_move.",
			Examples: []string{"move_messages --to-origin orders.dead", "move_messages --to-queue parked --search acme --rate 100 orders", "move_messages --delete --header tenant=acme --dry-run jobs"},
			NumArgs:  Count{1, 1},
			Options: []Option{
				{Name: "to-origin", Default: false, Help: "Return each dead letter to the queue that dead-lettered it"},
				{Name: "to-queue", Value: "<queue>", Help: "Move the messages to this queue"},
				{Name: "to-exchange", Value: "<exchange>", Help: "Publish the messages to this exchange"},
				{Name: "routing-key", Value: "<key>", Help: "Routing key for --to-exchange (default: each message's own key)"},
				{Name: "delete", Default: false, Help: "Delete the messages"},
				{Name: "copy", Default: false, Help: "Keep the originals in the source queue"},
				{Name: "positions", Value: "<n>,...", Help: "Select messages by the position column of list_messages"},
				{Name: "search", Value: "<text>", Help: "Select messages with this text in the routing key, properties or body"},
				headerOption(),
				{Name: "dry-run", Default: false, Help: "Count the messages and check the permissions, but change nothing", IsNew: true, Seconds: tallySeconds},
				{Name: "rate", Integer: true, Value: "<n>", Help: "Move at most n messages per second"},
				{Name: "force", Default: false, Help: "Move the messages even if a length limit or a TTL of the destination then drops some for good"},
				{Name: "no-wait", Default: false, Help: "Return as soon as the move has started"},
				permanentOption(),
			},
			UnauditedDryRun: true, LongRunning: true,
			Do:     newAction(messageTask.moveMessages),
			Banner: bannerf("Moving messages of queue %s in vhost %s ...", bannerArg(0), vhostName),
		},
		{
			Name: "list_moves", Group: GroupMessages,
			Help: "List running and recent move_messages operations",
			Do:   newAction(messageTask.listMoves),
			Columns: []Term{
				{"id", "Move ID, for cancel_move"},
				{"vhost", "Vhost name"},
				{"queue", "Source queue"},
				{"to", "Destination"},
				{"state", "running, done, cancelled or failed"},
				{"moved", "Messages moved so far"},
				{"total", "Messages selected"},
				{"failed", "Messages that could not be moved and remain in the queue"},
				{"taken", "Messages that left the queue before they could be moved"},
				{"reason", "Cause of the failures"},
			},
			Banner: bannerf("Listing moves of messages ..."),
		},
		{
			Name: "cancel_move", Group: GroupMessages, Args: "<id>",
			Help:     "Cancel a running move_messages operation",
			Details:  "Messages that have not been moved remain in the source queue. list_moves shows the IDs.",
			Examples: []string{`cancel_move "$MOVE_ID"`},
			NumArgs:  Count{1, 1},
			Do:       newAction(messageTask.cancelMove), WithoutMajority: true,
			Banner: bannerf("Cancelling move %s ...", bannerArg(0)),
		},
	}
}

func (t messageTask) parseMoveOrder() (o api.MoveOrder, err error) {
	hasOption := func(option string) bool { _, ok := t.Options[option]; return ok }
	o = api.MoveOrder{
		Force: hasOption("force"), DryRun: hasOption("dry-run"),
		Origin: hasOption("to-origin"), Queue: t.Options["to-queue"], Copy: hasOption("copy"), Delete: hasOption("delete"), Search: t.Options["search"],
	}
	destinations := 0
	for _, option := range []string{"to-origin", "to-queue", "to-exchange", "delete"} {
		if hasOption(option) {
			destinations++
		}
	}
	if hasOption("to-exchange") {
		name := t.Options["to-exchange"]
		o.Exchange = &name
	}
	if hasOption("routing-key") {
		key := t.Options["routing-key"]
		o.RoutingKey = &key
	}
	switch {
	case destinations != 1:
		return o, api.Refused(api.ExitUsage, "Give exactly one of --to-origin, --to-queue, --to-exchange and --delete")
	case o.RoutingKey != nil && (o.Exchange == nil || len(*o.RoutingKey) > 255):
		return o, api.Refused(api.ExitUsage, "--routing-key requires --to-exchange, and must have at most 255 bytes")
	case o.Copy && o.Delete:
		return o, api.Refused(api.ExitUsage, "--copy and --delete cannot be combined")
	case hasOption("permanent") && !o.Delete:
		return o, api.Refused(api.ExitUsage, "--permanent requires --delete")
	case hasOption("search") && o.Search == "": // it would match every message
		return o, api.Refused(api.ExitUsage, "--search must not be empty")
	case hasOption("positions") && hasOption("search"):
		return o, api.Refused(api.ExitUsage, "--positions and --search cannot be combined")
	case hasOption("positions") && hasOption("header"):
		return o, api.Refused(api.ExitUsage, "--positions and --header cannot be combined")
	case o.DryRun && hasOption("no-wait"):
		return o, api.Refused(api.ExitUsage, "--dry-run and --no-wait cannot be combined")
	}
	if o.Header, err = t.headerMatch(); err != nil {
		return o, err
	}
	if hasOption("positions") {
		for text := range strings.SplitSeq(t.Options["positions"], ",") {
			position, err := strconv.ParseUint(text, 10, 64)
			if err != nil || position == 0 {
				return o, api.Refused(api.ExitUsage, "--positions must be positions from list_messages, separated by commas, not '%s'", text)
			}
			o.Positions = append(o.Positions, position)
		}
	}
	if text := t.Options["rate"]; text != "" {
		if o.Rate, err = strconv.Atoi(text); err != nil || o.Rate < 0 {
			return o, api.Refused(api.ExitUsage, "--rate must be a number of messages per second, not '%s'", text)
		}
	}
	return o, nil
}

// moveMessages starts a move, and waits up to moveWait for it to finish.
func (t messageTask) moveMessages(ctx context.Context) (r api.Reply, err error) {
	q, err := t.queueFromArg(0)
	if err != nil {
		return r, err
	}
	o, err := t.parseMoveOrder()
	if err != nil {
		return r, err
	}
	id, err := t.moves.BeginMove(ctx, t.caller(), q, o)
	if err != nil {
		return r, err
	}
	if o.Delete && !o.DryRun {
		r.Trash = t.removal.OfMessages(t.metadata.View(), q)
	}
	if t.Options["no-wait"] != "" {
		r.Message = fmt.Sprintf("Move %s has started: list_moves shows its progress", id)
		return r, nil
	}
	poll := time.NewTicker(movePollInterval)
	defer poll.Stop()
	timeout := time.NewTimer(moveWait)
	defer timeout.Stop()
	if o.DryRun { // it is useless without its result
		timeout.Stop()
		defer t.moves.CancelMove(context.WithoutCancel(ctx), id)
	}
	for {
		m, found := t.moves.Move(ctx, id)
		switch {
		case found && m.State == "failed":
			return r, api.Refused(api.ExitUnavailable, "%s", describeMove(m))
		case found && m.Ended():
			r.Message = describeMove(m)
			if m.Moved == 0 {
				r.Trash = nil
			}
			return r, nil
		}
		select {
		case <-poll.C:
			continue
		case <-timeout.C:
		case <-ctx.Done():
		}
		if o.DryRun {
			return r, api.Refused(api.ExitUnavailable, "The dry run has timed out after %s. Give it a longer --timeout", formatCount(m.Moved, "message"))
		}
		r.Message = fmt.Sprintf("Move %s continues in the background: list_moves shows its progress", id)
		return r, nil
	}
}

func describeMove(m api.Move) string {
	if m.DryRun {
		return describeDryRun(m)
	}

	text, verb := formatCount(m.Moved, "message")+" processed", "remain"
	if m.Failed == 1 {
		verb = "remains"
	}
	if m.Failed > 0 || m.State == "failed" {
		text += fmt.Sprintf(", %d %s in the queue: %s", m.Failed, verb, m.Reason)
	}
	return text
}

func describeDryRun(m api.Move) string {
	text := "Would process " + formatCount(m.Moved, "message")
	if m.Failed > 0 || m.State == "failed" {
		text += fmt.Sprintf(", and leave %d in the queue: %s", m.Failed, m.Reason)
	}
	return text + ". Nothing was changed."
}

// The wait and poll interval of move_messages. A node responds to a command within 25 s.
const (
	moveWait         = 15 * time.Second
	movePollInterval = 50 * time.Millisecond
)

func (t messageTask) listMoves(ctx context.Context) (r api.Reply, err error) {
	r.Rows = []api.Row{}
	for _, m := range t.moves.Moves(ctx) {
		if m.DryRun {
			m.To += " (dry run)"
		}
		r.Rows = append(r.Rows, api.Row{
			"id": m.ID, "vhost": m.VHost, "queue": m.Queue, "to": m.To, "state": m.State,
			"moved": m.Moved, "total": m.Total, "failed": m.Failed, "taken": m.Taken, "reason": m.Reason,
		})
	}
	return r, nil
}

func (t messageTask) cancelMove(ctx context.Context) (r api.Reply, err error) {
	m, found := t.moves.Move(ctx, t.arg(0))
	switch {
	case !found:
		return r, api.Refused(api.ExitData, "There is no move '%s'", t.arg(0))
	case m.Ended():
		return r, api.Refused(api.ExitData, "Move '%s' has already finished", m.ID)
	case !t.moves.CancelMove(ctx, m.ID):
		return r, api.Refused(api.ExitUnavailable, "The node that runs move '%s' did not respond", m.ID)
	}
	return r, nil
}
