package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"

	"warren/internal/typed"
	"warren/mq/fieldtable"
	"warren/mq/queuearg"
)

const (
	intervalPrefix = "@every"
	intervalMin    = 100 * time.Millisecond
	// searchYears covers the gap between two leap days around the year 2100.
	searchYears = 9
	allHours    = 1<<24 - 1
)

// cronParser reads five fields as cron does, or six with the seconds first.
var cronParser = cron.MustNewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.DomL | cron.DomW | cron.DowNth | cron.DowLast | cron.StrictDays).WithMaxSearchYears(searchYears)

// Recurrence is a cron expression in a time zone, or an interval.
type Recurrence struct {
	text       string
	intervalMs int64              // 0 for an expression
	expression *cron.SpecSchedule // nil for an interval
}

// String is equal for two recurrences that were declared alike.
func (r *Recurrence) String() string { return r.text }

func parseRecurrence(v any, zone *time.Location) (*Recurrence, error) {
	text, isText := v.(string)
	if !isText || len(text) > fieldtable.ShortStringMax {
		return nil, errors.New(`a schedule is a short text, such as "0 3 * * *" or "@every 90s"`)
	}

	text = strings.Join(strings.Fields(text), " ")
	if interval, isInterval := strings.CutPrefix(text, intervalPrefix); isInterval {
		return parseInterval(strings.TrimSpace(interval))
	}
	return parseExpression(text, cmp.Or(zone, time.UTC))
}

func parseInterval(text string) (*Recurrence, error) {
	d, err := typed.Duration(text)
	if typed.IsAmbiguous(err) {
		return nil, err
	}
	if err != nil || d < intervalMin || d.Milliseconds() > queuearg.DurationMsMax {
		return nil, fmt.Errorf("%q is not an interval from %v to ten years, such as 90s, 15m or 24h", text, intervalMin)
	}
	return &Recurrence{text: intervalPrefix + " " + d.String(), intervalMs: d.Milliseconds()}, nil
}

func parseExpression(text string, zone *time.Location) (*Recurrence, error) {
	if strings.Contains(text, "=") {
		return nil, errors.New("the time zone belongs in the header " + ZoneHeader)
	}

	parsed, err := cronParser.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%q is not a cron expression: %w", text, err)
	}
	expression, isExpression := parsed.(*cron.SpecSchedule)
	if !isExpression {
		return nil, fmt.Errorf("%q names no times", text)
	}
	expression.Location = zone

	// A fixed date keeps the result the same on every node.
	r := &Recurrence{text: text + " (" + zone.String() + ")", expression: expression}
	if r.afterMs(earliestMs) == neverMs {
		return nil, fmt.Errorf("%q is never due", text)
	}
	return r, nil
}

// neverMs is the time of a recurrence that has no further occurrence.
const neverMs = latestMs

// firstMs returns the first occurrence. The recurrence begins now, or at startMs if that is later.
func (r *Recurrence) firstMs(startMs, nowMs int64) int64 {
	switch {
	case startMs <= nowMs:
		return r.NextMs(cmp.Or(startMs, nowMs), nowMs)
	case r.expression == nil:
		return startMs
	}
	return r.afterMs(startMs - 1)
}

// NextMs returns the occurrence that follows the one of dueMs. It skips those that have passed by nowMs.
func (r *Recurrence) NextMs(dueMs, nowMs int64) int64 {
	nowMs = max(nowMs, dueMs)
	if r.expression != nil {
		return r.afterMs(nowMs)
	}
	return nowMs + r.intervalMs - (nowMs-dueMs)%r.intervalMs
}

// afterMs returns the first time of an expression after ms. When the clocks go back, an expression that names hours is due
// only the first time, and one for all hours goes on. The library moves a time that the clocks skip behind the gap.
func (r *Recurrence) afterMs(ms int64) int64 {
	namesHours := r.expression.Hour&allHours != allHours

	t := r.expression.Next(time.UnixMilli(ms).In(r.expression.Location))
	for !t.IsZero() && namesHours && isRepeated(t) {
		t = r.expression.Next(t)
	}

	if t.IsZero() {
		return neverMs
	}
	return t.UnixMilli()
}

// isRepeated reports whether the clocks of t's zone have shown that time before.
func isRepeated(t time.Time) bool {
	changedAt, _ := t.ZoneBounds()
	_, offset := t.Zone()
	_, earlierOffset := changedAt.Add(-time.Second).In(t.Location()).Zone()
	return t.Sub(changedAt) < time.Duration(earlierOffset-offset)*time.Second
}
