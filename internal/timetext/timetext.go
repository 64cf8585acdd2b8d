// Package timetext reads points in time as people type them, for all commands and routes. Package typed reads durations.
//
// A time is "now", an age such as 90min or "2 hours ago", or a day and a time of day, of which one may be omitted.
// It is in UTC unless it names a zone or an offset, so that it means the same on every machine. Text that has two
// meanings is refused, with examples.
package timetext

import (
	"fmt"
	"math"
	"strings"
	"time"

	"warren/internal/typed"
)

// Examples lists forms of a past time, for errors and help texts.
const Examples = "an age such as 90min, 1w or '2 hours ago', or a time such as yesterday, 22:00, 2026-03-01 or '2026-03-01 22:00'. " +
	"A time is in UTC unless a zone follows, as in '22:00 Europe/Berlin' or 22:00+02:00"

const day = 24 * time.Hour

// textBytesMax bounds the work for one text.
const textBytesMax = 200

// past is an age or a calendarTime.
type past struct {
	calendarTime
	age   time.Duration
	isAge bool

	name, text string // for errors
}

func readPast(name, text string) (p past, err error) {
	p.name, p.text = name, text
	if len(text) > textBytesMax {
		return p, fmt.Errorf("%s must be at most %d bytes long", name, textBytesMax)
	}

	text = squeeze(text)
	if strings.EqualFold(text, "now") {
		text = "0"
	}
	p.age, err = readAge(text)
	if p.isAge = err == nil; p.isAge {
		return p, nil
	}
	if typed.IsAmbiguous(err) {
		return p, fmt.Errorf("%s: %w", name, err)
	}

	var ok bool
	if p.calendarTime, ok = readCalendarTime(text); !ok {
		return p, fmt.Errorf("%s must be a time, not '%s'. Give %s", name, p.text, Examples)
	}
	return p, nil
}

// readAge reads a duration that counts back from now, as in 2h, "2 hours ago", -2h, "last 2 hours" and "last week".
func readAge(text string) (time.Duration, error) {
	if rest, isNegative := strings.CutPrefix(text, "-"); isNegative {
		return typed.Duration(rest)
	}

	first, rest, _ := strings.Cut(text, " ")
	if !strings.EqualFold(first, "last") {
		return typed.Duration(cutWord(text, "ago"))
	}
	if unit, err := typed.Duration("a " + rest); err == nil && len(rest) > 1 {
		return unit, nil
	}
	return typed.Duration(rest)
}

// squeeze leaves one space between words, and none around them.
func squeeze(text string) string { return strings.Join(strings.Fields(text), " ") }

// cutWord removes a last word, in any case.
func cutWord(text, word string) string {
	if at := strings.LastIndexByte(text, ' '); at >= 0 && strings.EqualFold(text[at+1:], word) {
		return text[:at]
	}
	return text
}

// resolve returns the time, or its repetition some days later.
func (p *past) resolve(now time.Time, daysLater int) (time.Time, error) {
	if p.isAge {
		return now.Add(-p.age), nil
	}

	t, err := p.instant(p.wall(now, backwards).AddDate(0, 0, daysLater))
	if err != nil {
		return t, fmt.Errorf("%s '%s' is not one moment: %w", p.name, p.text, err)
	}
	return t, nil
}

// Past reads a time. A day means its beginning, and a weekday or a time of day its latest occurrence. An error begins
// with name.
func Past(name, text string, now time.Time) (time.Time, error) {
	p, err := readPast(name, text)
	if err != nil {
		return time.Time{}, err
	}
	return p.resolve(now, 0)
}

// Period reads the options since and until, like Past. Both ends belong to the period. If until is empty or "now", the
// period ends at math.MaxInt64.
func Period(since, until string, now time.Time) (sinceMs, untilMs int64, err error) {
	first, err := readPast("since", since)
	if err != nil {
		return 0, 0, err
	}
	if until == "" {
		begin, err := first.resolve(now, 0)
		return begin.UnixMilli(), math.MaxInt64, err
	}

	last, err := readPast("until", until)
	if err != nil {
		return 0, 0, err
	}
	first.adoptZone(&last)
	last.adoptZone(&first)

	begin, err := first.resolve(now, 0)
	if err != nil {
		return 0, 0, err
	}
	if first.date != nil {
		last.follow(begin)
	}
	end, err := last.resolveEnd(now, begin)
	if err != nil {
		return 0, 0, err
	}

	sinceMs, untilMs = begin.UnixMilli(), end.UnixMilli()
	if untilMs < sinceMs {
		return 0, 0, fmt.Errorf("until (%s) must be later than since (%s); an age counts back from now", until, since)
	}
	if strings.EqualFold(until, "now") {
		untilMs = math.MaxInt64
	}
	return sinceMs, untilMs, nil
}

// adoptZone lets one zone stand for both ends, as in "from 22:00 to 06:00 Europe/Berlin".
func (p *past) adoptZone(other *past) {
	if p.zone == nil && other.sharesZone {
		p.zone = other.zone
	}
}

// follow gives an end the day or the year that it lacks, so that it is the first such time after a dated beginning.
func (p *past) follow(begin time.Time) {
	z := p.zoneOrUTC()
	date := z.wallDate(begin)
	switch {
	case p.isAge:
		return
	case p.named.month != 0:
		date = p.named.nearest(date, forwards)
	case p.date != nil:
		return
	case !z.earliest(date.Add(p.clock)).After(begin):
		date = date.AddDate(0, 0, 1)
	}
	p.date = func(time.Time, direction) time.Time { return date }
}

// resolveEnd is like resolve, but avoids a period that is empty only because the text leaves something out.
func (p *past) resolveEnd(now, begin time.Time) (time.Time, error) {
	if p.isAge {
		return p.resolve(now, 0)
	}

	earliest := p.zoneOrUTC().earliest(p.wall(now, backwards))
	switch {
	case !p.hasClock && !earliest.After(begin): // one date as both ends
		nextDay, err := p.resolve(now, 1)
		return nextDay.Add(-time.Millisecond), err
	case p.date == nil && earliest.UnixMilli() < begin.UnixMilli(): // a night that is not over yet
		return p.resolve(now, 1)
	}
	return p.resolve(now, 0)
}

// FormatPeriod describes a result of Period, in UTC.
func FormatPeriod(sinceMs, untilMs int64) string {
	format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime) + " UTC" }
	if untilMs == math.MaxInt64 {
		return "from " + format(sinceMs) + " until now"
	}
	return "from " + format(sinceMs) + " to " + format(untilMs)
}

// Expiry reads when something ends: a duration from now, a time in the future, or "forever", for which it returns 0.
// A weekday or a time of day means its next occurrence. The result is truncated to seconds.
func Expiry(text string, now time.Time) (ms int64, err error) {
	if len(text) > textBytesMax {
		return 0, fmt.Errorf("a time has at most %d bytes", textBytesMax)
	}
	if strings.EqualFold(text, "forever") {
		return 0, nil
	}

	end, err := readFuture(squeeze(text), now)
	if err != nil {
		return 0, err
	}
	if !end.After(now) {
		return 0, fmt.Errorf("'%s' is not in the future", text)
	}
	return end.Unix() * 1000, nil
}

// FormatExpiry describes a result of Expiry, in UTC.
func FormatExpiry(ms int64) string {
	if ms == 0 {
		return "for good"
	}
	return "until " + time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

func readFuture(text string, now time.Time) (time.Time, error) {
	if d, err := typed.Duration(strings.TrimPrefix(text, "in ")); err == nil || typed.IsAmbiguous(err) {
		return now.Add(d), err
	}

	c, ok := readCalendarTime(text)
	if !ok {
		return time.Time{}, fmt.Errorf("'%s' is neither a duration (90min, 12h, 1w), nor a time ('tomorrow 09:00 Europe/Berlin', 2027-01-31T12:00:00Z), nor 'forever'", text)
	}
	if !c.hasClock {
		return time.Time{}, fmt.Errorf("'%s' can mean the beginning or the end of that day: add a time, as in '%s 09:00'", text, text)
	}

	t, err := c.instant(c.wall(now, forwards))
	if err != nil {
		return t, fmt.Errorf("'%s' is not one moment: %w", text, err)
	}
	return t, nil
}
