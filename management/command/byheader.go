package command

import (
	"context"
	"fmt"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command/output"
	"warren/mq/format"
)

// tallySeconds is the default timeout for reading a whole queue.
const tallySeconds = 15 * 60

func headerOption() Option {
	return Option{Name: "header", Value: "<name>=<value>", Help: "Select only messages in which this header has exactly this value", IsNew: true, Repeats: true}
}

// headerMatch refuses a second --header. Ignoring either would select too many messages.
func (t *task) headerMatch() (format.HeaderMatch, error) {
	texts, err := t.repeatedOption("header")
	switch {
	case err != nil || len(texts) == 0:
		return format.HeaderMatch{}, err
	case len(texts) > 1:
		return format.HeaderMatch{}, api.Refused(api.ExitUsage, "--header can be given only once")
	}

	match, err := format.ParseHeaderMatch(texts[0])
	if err != nil {
		return match, api.Refused(api.ExitUsage, "--header %v", err)
	}
	return match, nil
}

// countMessages is list_messages with --count-by. selection has its other options.
func (t messageTask) countMessages(ctx context.Context, q *meta.Queue, selection api.Browse) (r api.Reply, err error) {
	req := api.Tally{By: t.Options["count-by"], Values: selection.Count, Search: selection.Search, Header: selection.Header}
	switch {
	case req.By == "":
		return r, api.Refused(api.ExitUsage, "--count-by must name a header")
	case t.Options["from"] != "" || t.Options["order"] != "":
		return r, api.Refused(api.ExitUsage, "--count-by reads the whole queue, and cannot be combined with --from or --order")
	}

	tally, err := t.messages.Tally(ctx, t.caller(), q, req)
	if err != nil {
		return r, err
	}

	r.Rows = []api.Row{}
	for _, c := range tally.Items {
		r.Rows = append(r.Rows, api.Row{
			"value": c.Value, "messages": c.Messages, "messages_ready": c.Ready, "messages_unacknowledged": c.Unacked, "messages_scheduled": c.Scheduled,
		})
	}
	if others := tally.Others.Messages + tally.Others.Scheduled; others > 0 {
		r.Warning = fmt.Sprintf("The values that are not listed have %s.", formatCount(others, "message"))
	}
	return r, nil
}

// showMessages prints the result of list_messages, whose columns depend on --count-by.
func showMessages(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}

	columns := Names(l.Command.Columns)
	if l.Explicit["count-by"] {
		columns = []string{"value", "messages", "messages_ready", "messages_unacknowledged", "messages_scheduled"}
	}
	l.Print.Show(output.Result{Columns: columns, Rows: reply.Rows})
	return nil
}
