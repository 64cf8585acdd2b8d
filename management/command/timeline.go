package command

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/internal/typed"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
	"warren/management/timeline"
)

func timelineCommands() []Command {
	return []Command{
		{
			Name: "timeline", Group: GroupDiagnostics,
			Help: "Show what has happened: outages, alarms, findings, dropped messages, changes and clients' errors",
			Details: "The timeline covers a week, and lists the oldest event first. Without --vhost, an administrator's command shows all vhosts. " +
				"On a node's own machine, it also works without a majority.\n" + periodHelp,
			Examples: []string{"timeline --since 12h", "timeline --since yesterday --until yesterday", "timeline --since 7d --queue orders", "timeline --incidents --formatter json"},
			Options: []Option{
				{Name: "since", Value: "<time>", Help: "Begin at this age or time (default 24h)"},
				{Name: "until", Value: "<time>", Help: "End at this age or time (default now)"},
				{Name: "queue", Value: "<queue>", Help: "Show only this queue, and the outages, alarms and policies that may have affected it"},
				{Name: "kind", Value: "<kind>", Help: "Show only events with these values of the kind column, separated by commas"},
				{Name: "of-user", Value: "<user>", Help: "Show only the changes and errors of this user"},
				{Name: "temporary", Default: false, Help: "Also show the notices about exclusive and auto-delete queues, as --queue and --kind do"},
				{Name: "incidents", Default: false, Help: "Show only warnings and critical events"},
				{Name: "limit", Integer: true, Value: "<n>", Help: "Show at most n events, up to 5000 (default 200)"},
			},
			AllowedTo: VHostUsers,
			Do:        newAction(timelineTask.listEvents, requireVHostIfNamed),
			Columns: []Term{
				{"time", "Beginning of the event, in UTC"},
				{"duration", "How long it lasted; ongoing if it still does, and with a + if its end is unknown"},
				{"level", "notice, warning or critical"},
				{"kind", "node, outage, alarm, finding, consumers, dropped, queue_deleted, erased, change or client_error"},
				{"reason", "Cause within the kind, such as expired"},
				{"vhost", "Vhost name"},
				{"object", "Name of the node, queue or other object"},
				{"count", "Number of messages, queues or repetitions"},
				{"text", "Description"},
				{"detail", "Details, such as a policy's definition"},
			},
			Local: printHistory(fetchOnce, "No events match.", formatEvent),
		},
		{
			Name: "find_message", Group: GroupMessages, Args: "[<id>]",
			Help: "Find a message by its message_id or correlation_id, in queues and among dropped and refused messages",
			Details: "Warren keeps a record of messages that were not consumed, for up to a week. A consumed message is found only while " +
				"keep-acknowledged keeps it. Without --vhost, an administrator's command searches all vhosts. " +
				"A warning says if the search was incomplete, and names the entries of the trash that may have the message.",
			Examples: []string{"find_message ORDER-4711", "find_message --queue orders --limit all", "find_message --exchange shop"},
			NumArgs:  Count{0, 1},
			Options: []Option{
				{Name: "queue", Value: "<queue>", Help: "Search only this queue and the exchanges. Without an ID, list the latest messages that it has dropped"},
				{Name: "exchange", Value: "<exchange>", Help: "Search only the messages that this exchange could not route, or that were refused on their way to it"},
				{Name: "limit", Value: "<n>", Help: "Show the latest n records, or all (default 200)"},
			},
			AllowedTo: VHostUsers,
			Do:        newAction(timelineTask.findMessage, requireVHostIfNamed),
			Columns: []Term{
				{"time", "When the message was dropped or acknowledged, in UTC"},
				{"kind", "dropped or queued"},
				{"reason", "Why it was dropped, or its state in the queue, such as ready or acknowledged"},
				{"vhost", "Vhost name"},
				{"object", "Name of the queue or exchange"},
				{"position", "Position in the queue, as in list_messages"},
				{"exchange", "Exchange that the message was published to"},
				{"routing_key", "Routing key"},
				{"message_id", "The message_id property"},
				{"correlation_id", "The correlation_id property"},
				{"text", "Description"},
			},
			Local: printHistory(fetchMatches, "No message matches. A message that was consumed leaves no record, unless its queue has keep-acknowledged.", formatMatch),
		},
	}
}

// timelineTask runs the commands that read the history.
type timelineTask struct {
	*task
	service *timeline.Service
}

func (timelineTask) Bind(t *task, n *Node) timelineTask { return timelineTask{t, n.Timeline} }

func requireVHostIfNamed(t *task) error {
	if t.VHost == "" {
		return nil
	}
	return requireVHost(t)
}

func (t timelineTask) listEvents(context.Context) (r api.Reply, err error) {
	query, err := timeline.ParseQuery(t.VHost, func(name string) string { return t.Options[name] }, t.now())
	if err != nil {
		return r, api.Refused(api.ExitUsage, "%s", output.Printable("--"+err.Error()))
	}
	r.Message = describeSearch(query.SinceMs, query.UntilMs)
	query.User = t.Options["of-user"] // --user is the operator
	listing := t.service.List(t.view, query)
	for _, x := range listing.Entries {
		r.Rows = append(r.Rows, api.Row{
			"time":     time.UnixMilli(x.BeginMs).UTC().Format(time.RFC3339),
			"duration": formatEventDuration(x),
			"level":    x.Level,
			"kind":     x.Kind,
			"reason":   x.Reason,
			"vhost":    x.VHost,
			"object":   x.Object,
			"count":    x.Count,
			"text":     x.Text,
			"detail":   describeDetails(x),
		})
	}
	var warnings []string
	for _, caveat := range timeline.CheckQueueName(t.view, query.VHost, query.Queue) {
		warnings = append(warnings, caveat.Text)
	}
	if listing.More > 0 {
		warnings = append(warnings, fmt.Sprintf("%d older events of the most frequent kinds are not shown. Raise --limit, or narrow the query.", listing.More))
	}
	if listing.Temporary > 0 {
		warnings = append(warnings, fmt.Sprintf("%d notices about temporary queues are not shown. Add --temporary to see them.", listing.Temporary))
	}
	if len(listing.Omitted) > 0 {
		warnings = append(warnings, "There were too many events of these kinds to keep them all: "+strings.Join(listing.Omitted, ", ")+".")
	}
	r.Warning = strings.Join(warnings, " ")
	return r, nil
}

// describeDetails adds the latest address to a client's error, by which the application can be found.
func describeDetails(x *timeline.Entry) string {
	if x.Kind != timeline.ClientError || x.Address == "" {
		return x.Detail
	}
	return x.Detail + "; " + x.Via + " from " + x.Address
}

func formatEventDuration(x *timeline.Entry) string {
	d := (time.Duration(x.EndMs-x.BeginMs) * time.Millisecond).Round(time.Second)
	switch {
	case x.State == timeline.Ongoing:
		return "ongoing"
	case x.State == timeline.EndUnknown:
		return d.String() + "+"
	case d == 0:
		return ""
	}
	return d.String()
}

func (t timelineTask) findMessage(ctx context.Context) (r api.Reply, err error) {
	search, err := timeline.ParseSearch(t.arg(0), t.VHost, func(name string) string { return t.Options[name] })
	if err != nil {
		return r, api.Refused(api.ExitUsage, "%s", output.Printable(err.Error()))
	}
	caller := api.Caller{User: *t.operator, Command: t.operator.Has("administrator")} // others need their permissions
	found, err := t.service.Find(ctx, t.view, caller, search)
	r.Next = found.Next
	for _, m := range found.Matches {
		row := api.Row{
			"time":           "",
			"kind":           m.Kind,
			"reason":         m.Reason,
			"vhost":          m.VHost,
			"object":         m.Object,
			"position":       "",
			"exchange":       m.Exchange,
			"routing_key":    m.RoutingKey,
			"message_id":     m.MessageID,
			"correlation_id": m.CorrelationID,
			"text":           m.Text,
		}
		if m.Kind == timeline.Queued {
			row["position"] = m.Position
		}
		if m.TimeMs != 0 {
			row["time"] = time.UnixMilli(m.TimeMs).UTC().Format(time.RFC3339)
		}
		r.Rows = append(r.Rows, row)
	}
	for _, caveat := range found.Caveats {
		r.Warning = strings.TrimSpace(r.Warning + " " + caveat.Text)
	}
	return r, err
}

func fetchOnce(ctx context.Context, l *Line) (api.Reply, error) {
	return l.Call(ctx, l.requestAnyVHost())
}

func parseMatchLimit(text string) (int, error) {
	n, err := typed.Integer(text)
	switch {
	case text == "all":
		return math.MaxInt, nil
	case typed.IsAmbiguous(err):
		return 0, client.Fail(api.ExitUsage, "--limit: %v", err)
	case err != nil || n < 1:
		return 0, client.Fail(api.ExitUsage, "--limit must be a positive number or all, not '%s'", output.Printable(text))
	}
	return int(min(n, math.MaxInt)), nil
}

// fetchMatches reads the records in pages, the latest first, so that the node never holds more than one.
func fetchMatches(ctx context.Context, l *Line) (api.Reply, error) {
	limit, err := parseMatchLimit(cmp.Or(l.option("limit"), strconv.Itoa(timeline.MatchesMax)))
	if err != nil {
		return api.Reply{}, err
	}

	var pages [][]api.Row
	var warnings []string
	req := l.requestAnyVHost()
	for {
		req.Options["limit"] = strconv.Itoa(min(limit, timeline.PageMax))
		reply, err := l.Call(ctx, req)
		if err != nil {
			return reply, err
		}

		pages, limit = append(pages, reply.Rows), limit-len(reply.Rows)
		warning := reply.Warning
		if reply.Next != "" {
			warning = strings.TrimSpace(strings.Replace(warning, timeline.TextMoreMatches, "", 1))
		}
		if !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}

		if reply.Next != "" && limit > 0 {
			req.Options["before"] = reply.Next
			continue
		}

		if reply.Next != "" {
			warnings = append(warnings, timeline.TextMoreMatches+" To list them, add --limit all.")
		}
		slices.Reverse(pages)
		return api.Reply{Rows: slices.Concat(pages...), Warning: strings.TrimSpace(strings.Join(warnings, " "))}, nil
	}
}

// printHistory returns the Local function of a command that covers all vhosts by default, and prints sentences.
func printHistory(fetch func(context.Context, *Line) (api.Reply, error), ifEmpty string, format func(cell func(column string) string, previousText string) string) func(context.Context, *Line) error {
	return func(ctx context.Context, l *Line) error {
		reply, err := fetch(ctx, l)
		if err != nil {
			return err
		}
		var text strings.Builder
		if l.formatter() != "pretty_table" {
			previousText := ""
			for _, row := range reply.Rows {
				text.WriteString(format(func(column string) string { return output.Cell(row[column]) }, previousText) + "\n")
				previousText = output.Cell(row["text"])
			}
		}
		l.Print.Show(output.Result{Text: text.String(), Columns: Names(l.Command.Columns), Rows: reply.Rows})
		if len(reply.Rows) == 0 {
			l.Print.Infof("%s", ifEmpty)
		}
		l.showSearch(&reply)
		if reply.Warning != "" {
			l.warn("%s", output.Printable(reply.Warning))
		}
		return nil
	}
}

func formatEvent(cell func(string) string, _ string) string {
	line := fmt.Sprintf("%s  %-8s %-8s  %s", cell("time"), cell("duration"), cell("level"), cell("text"))
	if cell("vhost") != "" && cell("vhost") != "/" {
		line += " (vhost " + cell("vhost") + ")"
	}
	if cell("detail") != "" {
		line += " [" + cell("detail") + "]"
	}
	return line
}

// formatMatch describes only the first of consecutive messages with the same fate.
func formatMatch(cell func(string) string, previousText string) string {
	when := cell("time")
	if when == "" {
		when = "now"
	}
	line := fmt.Sprintf("%-20s  %s\n%21s", when, cell("text"), "")
	if cell("text") == previousText {
		line = fmt.Sprintf("%-21s", when)
	}
	for _, column := range []string{"vhost", "exchange", "routing_key", "message_id", "correlation_id", "position"} {
		if cell(column) != "" {
			line += " " + column + "=" + cell(column)
		}
	}
	return line
}
