package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
)

// The same three commands serve the scheduled messages of a queue, and the delayed ones of an exchange.

func delayedMessageCommands() []Command {
	return append(scheduleCommands("delayed", "exchange", "a delayed exchange"), scheduleCommands("scheduled", "queue", "a queue")...)
}

func scheduleCommands(adjective, holder, description string) []Command {
	list, cancel, send := "list_"+adjective+"_messages", "cancel_"+adjective+"_message", "send_"+adjective+"_message"
	byID := Option{Name: "id", Value: "<id>", Help: "Select the message with this x-schedule-id", IsNew: true}
	banner := func(action string) string { return fmt.Sprintf(`%s of %s "%%s" in vhost "%%s" ...`, action, holder) }

	return []Command{
		{
			Name: list, Group: GroupMessages, Args: "<" + holder + ">",
			Help:     "List the next 1000 messages due in " + description,
			Examples: []string{list + " reminders", list + " reminders --id reminder-17"},
			NumArgs:  Count{1, 1},
			Options:  []Option{byID},
			Do:       newAction(messageTask.listScheduled),
			Columns: []Term{
				{"position", "Sequence number of the message, for " + cancel + " and " + send},
				{"due", "Time at which the message is due, in UTC"},
				{"routing_key", "Routing key"},
				{"payload_bytes", "Body size in bytes"},
				{"id", "Value of the header x-schedule-id"},
				{"schedule", "When the message recurs"},
			},
			Banner: bannerf(banner("Listing "+adjective+" messages"), bannerArg(0), vhostName),
		},
		{
			Name: cancel, Group: GroupMessages, Args: "<" + holder + "> [<position>]",
			Help:     "Delete a " + adjective + " message",
			Details:  "Give either its ID or its position. " + list + " shows both.",
			Examples: []string{cancel + " reminders 42", cancel + " reminders --id reminder-17"},
			NumArgs:  Count{1, 2},
			Options:  []Option{byID, permanentOption()},
			Do:       newAction(messageTask.endScheduled),
			Banner:   bannerf(banner("Dropping a "+adjective+" message"), bannerArg(0), vhostName),
		},
		{
			Name: send, Group: GroupMessages, Args: "<" + holder + "> [<position>]",
			Help:     "Send a " + adjective + " message immediately",
			Details:  "Give either its ID or its position. " + list + " shows both. A message that recurs gets a further occurrence.",
			Examples: []string{send + " reminders 42", send + " reminders --id reminder-17"},
			NumArgs:  Count{1, 2},
			Options:  []Option{byID},
			Do:       newAction(messageTask.endScheduled),
			Banner:   bannerf(banner("Sending a "+adjective+" message"), bannerArg(0), vhostName),
		},
	}
}

// scheduleHolder is the queue or exchange that a command names.
type scheduleHolder struct {
	description string
	list        func(id string) ([]api.Delayed, error)
	end         func(position uint64, send bool) (found bool, _ error)
}

func (t messageTask) scheduleHolder(ctx context.Context) (scheduleHolder, error) {
	if strings.Contains(t.Verb, "_delayed_") {
		x, err := t.exchangeFromArg()
		return scheduleHolder{
			description: fmt.Sprintf("exchange '%s'", t.arg(0)),
			list:        func(id string) ([]api.Delayed, error) { return t.messages.ListDelayed(ctx, t.caller(), x, id) },
			end:         func(at uint64, send bool) (bool, error) { return t.messages.EndDelay(ctx, t.caller(), x, at, send) },
		}, err
	}

	q, err := t.queueFromArg(0)
	return scheduleHolder{
		description: fmt.Sprintf("queue '%s'", t.arg(0)),
		list:        func(id string) ([]api.Delayed, error) { return t.messages.ListScheduled(ctx, t.caller(), q, id) },
		end:         func(at uint64, send bool) (bool, error) { return t.messages.EndScheduled(ctx, t.caller(), q, at, send) },
	}, err
}

func (t messageTask) listScheduled(ctx context.Context) (r api.Reply, err error) {
	h, err := t.scheduleHolder(ctx)
	if err != nil {
		return r, err
	}

	messages, err := h.list(t.Options["id"])
	for _, d := range messages {
		r.Rows = append(r.Rows, api.Row{
			"position":      d.Position,
			"due":           time.UnixMilli(d.DueMs).UTC().Format(time.RFC3339),
			"routing_key":   d.RoutingKey,
			"payload_bytes": d.PayloadBytes,
			"id":            d.ID,
			"schedule":      d.Schedule,
		})
	}
	return r, err
}

func (t messageTask) endScheduled(ctx context.Context) (r api.Reply, err error) {
	h, err := t.scheduleHolder(ctx)
	if err != nil {
		return r, err
	}
	position, err := t.scheduledPosition(h)
	if err != nil {
		return r, err
	}

	sends := strings.HasPrefix(t.Verb, "send_")
	found, err := h.end(position, sends)
	if found && !sends {
		r.Trash = t.removal.OfMessages(t.metadata.View(), nil)
	}
	if err == nil && !found {
		err = api.Refused(api.ExitUnavailable, "no message %d waits in %s: it may have been sent, replaced or cancelled", position, h.description)
	}
	return r, err
}

func (t messageTask) scheduledPosition(h scheduleHolder) (uint64, error) {
	id, text := t.Options["id"], t.arg(1)
	if (id == "") == (text == "") {
		return 0, api.Refused(api.ExitUsage, "give either the position of a message, or --id")
	}

	if id == "" {
		position, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return 0, api.Refused(api.ExitUsage, "the position must be a number, not '%s'; an ID follows --id", text)
		}
		return position, nil
	}

	found, err := h.list(id)
	if err == nil && len(found) == 0 {
		err = api.Refused(api.ExitUnavailable, "no message with the ID '%s' waits in %s", id, h.description)
	}
	if err != nil {
		return 0, err
	}
	return found[0].Position, nil
}
