// Package tail is the client side of `warren ctl tail`: it polls a live tail and prints its messages. The
// caller supplies the options and the transport.
package tail

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

const (
	pollInterval = 250 * time.Millisecond
	pollTimeout  = 10 * time.Second
	closeTimeout = time.Second
	// outageMax is how long polls may keep failing before the command fails.
	outageMax = time.Minute
	// lineBodyBytes limits the body in a line of text output.
	lineBodyBytes = 256
)

// Follower prints one tail.
type Follower struct {
	// Poll returns the messages since the poll that returned cursor. last closes the tail.
	Poll   func(ctx context.Context, cursor string, last bool) (*api.Tailed, error)
	Print  *output.Printer
	Warn   func(format string, args ...any)
	Banner string // printed once the tail is open
	JSON   bool
	Count  int // 0 is unlimited

	printedCount int
	skippedCount uint64
	previousGaps []api.TailGap
}

// Run prints messages until ctx ends, Count is reached or the tail fails. Once the tail is open, the end of
// ctx is not an error.
func (f *Follower) Run(ctx context.Context) error {
	result, err := f.poll(ctx, "")
	if errors.Is(ctx.Err(), context.Canceled) {
		return f.Print.Stream("")
	} else if err != nil {
		return err
	}
	f.Print.Infof("%s", f.Banner)
	for err == nil {
		if err = f.printResult(result); err != nil || f.reachedCount() {
			f.closeTail(ctx, result.Cursor)
			return err
		}
		cursor := result.Cursor
		if result, err = f.pollWithRetry(ctx, cursor); ctx.Err() != nil {
			return f.printResult(f.closeTail(ctx, cursor))
		}
	}
	return err
}

func (f *Follower) reachedCount() bool { return f.Count > 0 && f.printedCount >= f.Count }

func (f *Follower) poll(ctx context.Context, cursor string) (*api.Tailed, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	return f.Poll(ctx, cursor, false)
}

// pollWithRetry polls after an interval. It retries during an outage, but not after a refusal.
func (f *Follower) pollWithRetry(ctx context.Context, cursor string) (*api.Tailed, error) {
	wait := time.NewTimer(pollInterval)
	defer wait.Stop()
	for start, warned := time.Now(), false; ; warned = true {
		select {
		case <-wait.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		result, err := f.poll(ctx, cursor)
		if err == nil || ctx.Err() != nil || client.IsRefusal(err) || time.Since(start) > outageMax {
			return result, err
		}
		if !warned {
			f.warn("the poll failed, and is retried for up to a minute: %s", strings.TrimPrefix(err.Error(), "Error:\n"))
		}
		wait.Reset(time.Second)
	}
}

// closeTail ends the tail, and returns its last messages. If the request fails, the node ends the tail when the
// tail's lease expires.
func (f *Follower) closeTail(ctx context.Context, cursor string) *api.Tailed {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	result, err := f.Poll(ctx, cursor, true)
	if err != nil {
		return &api.Tailed{}
	}
	return result
}

// warn prints a warning with the current time, so that the reader can relate it to the printed messages.
func (f *Follower) warn(format string, args ...any) {
	f.Warn("%s %s", formatTimeOfDay(time.Now()), fmt.Sprintf(format, args...))
}

func formatTimeOfDay(t time.Time) string { return t.Format("15:04:05.000") }

func (f *Follower) printResult(result *api.Tailed) error {
	for _, g := range result.Gaps {
		if !slices.Contains(f.previousGaps, g) {
			f.warn("%s", describeGap(g))
		}
	}
	f.previousGaps = result.Gaps
	var text strings.Builder
	for i := 0; i < len(result.Items) && !f.reachedCount(); i++ {
		line, err := f.formatLine(&result.Items[i])
		if err != nil {
			return err
		}
		text.WriteString(line + "\n")
		f.printedCount++
	}
	err := f.Print.Stream(text.String())
	if f.skippedCount += result.Skipped; result.Skipped > 0 && !f.reachedCount() {
		f.warn("messages arrive too fast: skipped %d (%d in total). Use --routing-key to select fewer.", result.Skipped, f.skippedCount)
	}
	return err
}

func describeGap(g api.TailGap) string {
	switch g.Reason {
	case api.GapInterrupted:
		return "the tail has resumed on node " + g.Node + ". It omits the messages from the interruption."
	case api.GapLimit:
		return "node " + g.Node + " has too many live tails. The tail omits its messages until one is closed."
	}
	return "node " + g.Node + " is unreachable. The tail omits its messages."
}

// formatLine formats a message as one line. The Printer escapes the remaining control characters.
func (f *Follower) formatLine(m *api.TailMessage) (string, error) {
	if f.JSON {
		b, err := json.Marshal(m)
		return string(b), err
	}
	body, isText := m.Readable()
	if !isText {
		body = fmt.Sprintf("(%d bytes of binary data)", m.PayloadBytes)
	} else if len(body) > lineBodyBytes {
		body = strings.ToValidUTF8(body[:lineBodyBytes], "") + "…"
	}
	escaper := strings.NewReplacer("\n", `\n`, "\t", `\t`)
	fields := []string{formatTimeOfDay(time.UnixMilli(m.TimeMs)), m.State, cmp.Or(m.Exchange, "amq.default"), m.RoutingKey, body}
	for i := range fields {
		fields[i] = escaper.Replace(fields[i])
	}
	return strings.Join(fields, "\t"), nil
}
