package command

import (
	"context"
	"errors"
	"time"

	"warren/internal/tick"
	"warren/management/api"
	"warren/management/client"
)

// The cluster finishes an undo or a replay by itself. The CLI waits for that in short requests, so that it holds none of
// the node's slots for long, and outlasts elections and restarts.

const (
	// awaitOption marks a request that only waits; see Command.Awaited.
	awaitOption = "await"

	awaitTimeoutSeconds = 60 * 60
	// awaitPatience is how long the CLI goes on without any answer from a node.
	awaitPatience = time.Minute
	// awaitRequestTimeout exceeds the time that a node takes for a request, even during an election.
	awaitRequestTimeout = 30 * time.Second
	awaitRetryInterval  = 500 * time.Millisecond
)

// awaitMessages shows the progress until no message remains. poll takes and returns the number of remaining messages.
func (l *Line) awaitMessages(ctx context.Context, total, remaining uint64, poll func(context.Context, uint64) (uint64, error)) error {
	answeredAt, shown := time.Now(), uint64(0)
	for remaining > 0 {
		if remaining != shown {
			l.Print.Infof("%d of %d messages have arrived ...", total-min(total, remaining), total)
			shown = remaining
		}

		pollCtx, cancel := context.WithTimeout(ctx, awaitRequestTimeout)
		latest, err := poll(pollCtx, remaining)
		cancel()

		switch {
		case err == nil:
			remaining, answeredAt = latest, time.Now()
		case isFinal(err):
			return err
		case time.Since(answeredAt) > awaitPatience:
			return l.errStillRunning("no node has reported the progress for a minute", remaining)
		case !tick.Wait(ctx, awaitRetryInterval):
			return l.errStillRunning("the command has stopped waiting", remaining)
		}
	}
	return nil
}

// isFinal reports whether a node has refused a command, as opposed to being unreachable or unable to serve it now.
func isFinal(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Exit == api.ExitData || e.Exit == api.ExitUsage) || client.IsRefusal(err)
}

func (l *Line) errStillRunning(why string, remaining uint64) error {
	return client.Fail(api.ExitUnavailable, "%s, with %s to go. The %s continues by itself, and waits while its destination is full or unavailable.",
		why, formatCount(remaining, "message"), l.Command.Name)
}

// explainUnknownOutcome adds advice to an error after which the command may have taken effect.
func explainUnknownOutcome(l *Line, err error, advice string) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Down || isFinal(err) || l.Switch("dry-run") {
		return err
	}
	return &client.Error{Exit: e.Exit, Text: e.Text + "\n" + advice}
}
