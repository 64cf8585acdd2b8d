package command

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"warren/internal/safetext"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
	"warren/mq"
	"warren/mq/queuearg"
)

func changeQueueBanner(l *Line) string {
	action := "Changing"
	switch {
	case l.Switch("finish") && l.Switch("dry-run"):
		action = "Checking the old declarations of"
	case l.Switch("finish"):
		action = "Finishing the change of"
	case l.Switch("dry-run"):
		action = "Previewing a change of"
	}

	if len(l.Args) == 0 {
		return fmt.Sprintf("%s the queues in vhost '%s' ...", action, l.vhost())
	}
	return fmt.Sprintf("%s queue '%s' in vhost '%s' ...", action, l.Args[0], l.vhost())
}

func runChangeQueue(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return explainUnknownOutcome(l, err, "If the command was interrupted, the queue may have changed. Repeating the command is safe.")
	}

	if l.Switch("all") {
		finished := append([]api.FinishedQueue{}, reply.Finished...)
		l.showLines(describeFinishOfAll(finished, l.Switch("dry-run"), time.Now()), map[string]any{"queues": finished})
		return nil
	}
	if l.Switch("finish") {
		ended := append([]api.FormerDeclaration{}, reply.Ended...)
		l.showLines(describeFinish(ended, l.Switch("dry-run"), time.Now()), map[string]any{"former_declarations": ended})
		return nil
	}
	if reply.QueueChange == nil {
		return client.Fail(api.ExitSoftware, "the node's response has no change")
	}
	l.showLines(l.describeChange(reply.QueueChange), reply.QueueChange)
	return nil
}

// showLines prints a result that is a text for people, and an object for programs.
func (l *Line) showLines(lines []string, object any) {
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(output.Printable(line) + "\n")
	}
	l.Print.Show(output.Result{Text: text.String(), JSON: object})
}

func (l *Line) describeChange(c *api.QueueChange) (lines []string) {
	isDryRun := l.Switch("dry-run")
	for _, d := range c.Changes {
		lines = append(lines, "  "+describeDifference(d))
	}

	switch {
	case len(c.Changes) == 0:
		lines = append(lines, "The queue already has this declaration.")
	case isDryRun:
		lines = append(lines, "Would remove "+describeRemoved(c)+".")
	default: // the queue's leader removes a large excess in steps, which may outlast the command
		lines = append(lines, "Removing "+describeRemoved(c)+".")
	}
	if c.Trash != "" {
		lines = append(lines, fmt.Sprintf("The trash keeps %s. To bring them back, lift the limit and run: %s undo %s", describeTrashed(c), l.Program, c.Trash))
	}
	for _, note := range c.Notes {
		lines = append(lines, "Note: "+note)
	}

	switch {
	case isDryRun:
		return append(lines, "Nothing was changed.")
	case len(c.Former) == 0:
		return lines
	}
	return append(lines, "The queue accepts both the old and the new declaration. Once all clients use the new one, run:", "  "+l.finishCommand(c))
}

func (l *Line) finishCommand(c *api.QueueChange) string {
	words := []string{l.Program, "change_queue", "--finish"}
	if c.VHost != "/" {
		words = append(words, "--vhost", safetext.ShellWord(c.VHost))
	}
	if strings.HasPrefix(c.Name, "-") {
		words = append(words, "--")
	}
	return strings.Join(append(words, safetext.ShellWord(c.Name)), " ")
}

func describeDifference(d api.Difference) string {
	format := func(value json.RawMessage) string {
		if string(value) == "null" {
			return "(not set)"
		}
		return string(value)
	}
	return fmt.Sprintf("%s: %s -> %s%s", d.Name, format(d.Old), format(d.New), describeDuration(d))
}

// describeDuration spells a new value in words if it is a duration, and returns "" otherwise.
func describeDuration(d api.Difference) string {
	row, text := queuearg.Argument(d.Name), strings.Trim(string(d.New), `"`)
	ms, isDuration := queuearg.ParseAge(text)
	isDuration = isDuration && row.Type == queuearg.Age
	if row.Unit == typed.Milliseconds {
		ms, _ = strconv.ParseInt(text, 10, 64)
		isDuration = ms > 0
	}

	if !isDuration {
		return ""
	}
	return " (" + typed.DescribeDuration(mq.Duration(ms)) + ")"
}

// describeRemoved returns the number of removed messages, and where they go.
func describeRemoved(c *api.QueueChange) string {
	return describeCount(c.Removed, c.RemovedTo)
}

func describeCount(removed int64, removedTo string) string {
	messages := formatCount(uint64(removed), "message")
	switch removedTo {
	case api.RemovedToTrash:
		return messages + ", to the trash"
	case api.RemovedToDeadLetterExchange:
		return messages + ", to the dead-letter exchange"
	case api.RemovedToNowhere:
		return messages + ", permanently"
	}
	return messages
}

// describeTrashed returns which messages the entry of a change gets.
func describeTrashed(c *api.QueueChange) string {
	switch c.RemovedTo {
	case api.RemovedToTrash:
		return "the removed messages"
	case api.RemovedToDeadLetterExchange:
		return "any dead letters that reach no queue"
	}
	return "any messages that were over the new limit when it took effect"
}

func describeFinish(former []api.FormerDeclaration, isDryRun bool, now time.Time) (lines []string) {
	if len(former) == 0 {
		return []string{"The queue accepts only its present declaration, so there is nothing to finish."}
	}

	for _, f := range former {
		lines = append(lines, fmt.Sprintf("Old declaration: durable %t, arguments %s", f.Durable, f.Arguments), "  "+describeUse(f, now))
	}

	if isDryRun {
		return append(lines, reconnectWarning, "Nothing was changed.")
	}
	return append(lines, "The queue now refuses every declaration but its present one.")
}

const reconnectWarning = "A client that is still connected may use an old declaration when it reconnects."

func describeFinishOfAll(queues []api.FinishedQueue, isDryRun bool, now time.Time) (lines []string) {
	if len(queues) == 0 {
		return []string{"No queue accepts an old declaration, so there is nothing to finish."}
	}

	for _, q := range queues {
		for _, f := range q.Ended {
			lines = append(lines, fmt.Sprintf("Old declaration of '%s': %s", q.Name, describeUse(f, now)))
		}
	}

	count := formatCount(uint64(len(queues)), "queue")
	if isDryRun {
		return append(lines, "Would finish "+count+".", reconnectWarning, "Nothing was changed.")
	}
	return append(lines, "Finished "+count+". Each now refuses every declaration but its present one.")
}

func describeUse(f api.FormerDeclaration, now time.Time) string {
	if f.LastUsedMs == nil {
		return "Not used since the change at " + formatTimeAndAge(f.ReplacedMs, now) + "."
	}
	return "Last used at " + formatTimeAndAge(*f.LastUsedMs, now) + "."
}

func formatTimeAndAge(ms int64, now time.Time) string {
	age := max(0, now.Sub(time.UnixMilli(ms))).Round(time.Second)
	return fmt.Sprintf("%s, %v ago", formatTimeMs(ms), age)
}
