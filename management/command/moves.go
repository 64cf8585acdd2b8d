package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
)

// moves are the commands that bring dead letters back, and move, copy or delete messages.
func moves() []Command {
	return []Command{
		{
			Name:  "move_messages",
			Args:  "[--to-origin | --to-queue <name> | --to-exchange <name> [--routing-key <key>] | --delete] [--copy] [--positions <n>,... | --search <text>] [--rate <n>] [--no-wait] <queue>",
			Help:  "Bring dead letters back, or move, copy or delete messages of a queue",
			Takes: Count{1, 1}, Options: []Option{
				{Name: "to-origin", Default: false}, {Name: "to-queue"}, {Name: "to-exchange"}, {Name: "routing-key"}, {Name: "delete", Default: false},
				{Name: "copy", Default: false}, {Name: "positions"}, {Name: "search"}, {Name: "rate", Whole: true}, {Name: "no-wait", Default: false},
			},
			Do:     (*task).moveMessages,
			Banner: says("Moving messages of queue %s in vhost %s ...", arg(0), inVHost),
		},
		{
			Name: "list_moves", Help: "Moves of messages, and what became of them",
			Do:      (*task).listMoves,
			Columns: []string{"id", "vhost", "queue", "to", "state", "moved", "total", "failed", "taken", "reason"},
			Banner:  says("Listing moves of messages ..."),
		},
		{
			Name: "cancel_move", Args: "<id>", Help: "End a move; what was not moved stays",
			Takes: Count{1, 1},
			Do:    (*task).cancelMove, WithoutMajority: true,
			Banner: says("Cancelling move %s ...", arg(0)),
		},
	}
}

// moveOrder reads the options of move_messages.
func (t *task) moveOrder() (o api.MoveOrder, err error) {
	has := func(option string) bool { _, ok := t.Options[option]; return ok }
	o = api.MoveOrder{
		Origin: has("to-origin"), Queue: t.Options["to-queue"], Copy: has("copy"), Delete: has("delete"), Search: t.Options["search"],
	}
	places := 0
	for _, option := range []string{"to-origin", "to-queue", "to-exchange", "delete"} {
		if has(option) {
			places++
		}
	}
	if has("to-exchange") {
		name := t.Options["to-exchange"]
		o.Exchange = &name
	}
	if has("routing-key") {
		key := t.Options["routing-key"]
		o.RoutingKey = &key
	}
	switch {
	case places != 1:
		return o, api.Refused(api.ExitUsage, "Say where to, once: --to-origin, --to-queue, --to-exchange or --delete")
	case o.RoutingKey != nil && (o.Exchange == nil || len(*o.RoutingKey) > 255):
		return o, api.Refused(api.ExitUsage, "--routing-key is a text of at most 255 bytes, and goes with --to-exchange")
	case o.Copy && o.Delete:
		return o, api.Refused(api.ExitUsage, "--copy and --delete do not go together")
	case has("search") && o.Search == "": // which is in every message
		return o, api.Refused(api.ExitUsage, "--search needs a text to look for")
	case has("positions") && has("search"):
		return o, api.Refused(api.ExitUsage, "--positions and --search do not go together")
	}
	if has("positions") {
		for text := range strings.SplitSeq(t.Options["positions"], ",") {
			at, err := strconv.ParseUint(text, 10, 64)
			if err != nil || at == 0 {
				return o, api.Refused(api.ExitUsage, "--positions are numbers from 1 on with commas between them, as list_messages shows them, not '%s'", text)
			}
			o.Positions = append(o.Positions, at)
		}
	}
	if text := t.Options["rate"]; text != "" {
		if o.Rate, err = strconv.Atoi(text); err != nil || o.Rate < 0 {
			return o, api.Refused(api.ExitUsage, "--rate is messages a second, not '%s'", text)
		}
	}
	return o, nil
}

// moveMessages waits for the end of the move while the command may take.
func (t *task) moveMessages(ctx context.Context) (r api.Reply, err error) {
	q, err := t.queue(0)
	if err != nil {
		return r, err
	}
	o, err := t.moveOrder()
	if err != nil {
		return r, err
	}
	id, err := t.node.BeginMove(ctx, t.caller(), q, o)
	if err != nil {
		return r, err
	}
	if t.Options["no-wait"] != "" {
		r.Message = fmt.Sprintf("Move %s has begun: list_moves shows how far it is", id)
		return r, nil
	}
	look := time.NewTicker(moveLook)
	defer look.Stop()
	end := time.NewTimer(moveWait)
	defer end.Stop()
	for {
		m, known := t.node.Move(ctx, id)
		switch {
		case known && m.State == "failed":
			return r, api.Refused(api.ExitUnavailable, "%d messages done, %d stay: %s", m.Moved, m.Failed, m.Reason)
		case known && m.Ended():
			r.Message = fmt.Sprintf("%d messages done", m.Moved)
			if m.Failed > 0 {
				r.Message += fmt.Sprintf(", %d stay: %s", m.Failed, m.Reason)
			}
			return r, nil
		}
		select {
		case <-look.C:
			continue
		case <-end.C:
		case <-ctx.Done():
		}
		r.Message = fmt.Sprintf("Move %s goes on: list_moves shows how far it is", id)
		return r, nil
	}
}

// How long move_messages waits, and how often it looks. A node answers a command within
// 25 s.
const (
	moveWait = 15 * time.Second
	moveLook = 50 * time.Millisecond
)

func (t *task) listMoves(ctx context.Context) (r api.Reply, err error) {
	r.Rows = []api.Row{}
	for _, m := range t.node.Moves(ctx) {
		r.Rows = append(r.Rows, api.Row{
			"id": m.ID, "vhost": m.VHost, "queue": m.Queue, "to": m.To, "state": m.State,
			"moved": m.Moved, "total": m.Total, "failed": m.Failed, "taken": m.Taken, "reason": m.Reason,
		})
	}
	return r, nil
}

func (t *task) cancelMove(ctx context.Context) (r api.Reply, err error) {
	m, known := t.node.Move(ctx, t.arg(0))
	switch {
	case !known:
		return r, api.Refused(api.ExitData, "There is no move '%s'", t.arg(0))
	case m.Ended():
		return r, api.Refused(api.ExitData, "Move '%s' has ended", m.ID)
	case !t.node.CancelMove(ctx, m.ID):
		return r, api.Refused(api.ExitUnavailable, "The node that carries out move '%s' did not answer", m.ID)
	}
	return r, nil
}
