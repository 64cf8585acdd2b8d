package timeline

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	limitDefault = 200
	limitMax     = 5000
	day          = 24 * time.Hour
)

// Query selects events. Empty texts select all.
type Query struct {
	SinceMs, UntilMs int64
	VHost, Queue     string
	Kind             Kind
	Incidents        bool // omit notices
	Limit            int
}

// ParseQuery reads the options of a command, or the parameters of a request.
func ParseQuery(vhost string, option func(name string) string, now time.Time) (Query, error) {
	q := Query{VHost: vhost, Queue: option("queue"), Kind: Kind(option("kind"))}
	var err error
	q.SinceMs, q.UntilMs, err = ParsePeriod(cmp.Or(option("since"), "24h"), option("until"), now)
	if err != nil {
		return q, err
	}
	if q.Kind != "" && !slices.Contains(Kinds(), q.Kind) {
		return q, fmt.Errorf("kind must be one of %v, not '%s'", Kinds(), q.Kind)
	}
	q.Incidents, err = strconv.ParseBool(cmp.Or(option("incidents"), "false"))
	if err != nil {
		return q, fmt.Errorf("incidents must be true or false, not '%s'", option("incidents"))
	}
	q.Limit, err = strconv.Atoi(cmp.Or(option("limit"), strconv.Itoa(limitDefault)))
	if err != nil || q.Limit < 1 || q.Limit > limitMax {
		return q, fmt.Errorf("limit must be a number from 1 to %d, not '%s'", limitMax, option("limit"))
	}
	return q, nil
}

// ParsePeriod reads the options since and until. If until is empty or "now", the period ends at math.MaxInt64.
func ParsePeriod(since, until string, now time.Time) (sinceMs, untilMs int64, err error) {
	sinceMs, err = parseTime("since", since, now, math.MinInt64)
	if err != nil || until == "" || until == "now" && sinceMs <= now.UnixMilli() {
		return sinceMs, math.MaxInt64, err
	}

	untilMs, err = parseTime("until", until, now, sinceMs)
	if err == nil && untilMs < sinceMs {
		err = fmt.Errorf("until (%s) must be later than since (%s); an age counts back from now", until, since)
	}
	return sinceMs, untilMs, err
}

// parseTime reads "now", an age, or a time that is in UTC unless it has an offset. A time of day is its latest occurrence, or
// its next one if that was before earliestMs.
func parseTime(name, text string, now time.Time, earliestMs int64) (ms int64, err error) {
	if text == "now" {
		return now.UnixMilli(), nil
	}

	age, err := time.ParseDuration(text)
	if err == nil && age >= 0 {
		return now.Add(-age).UnixMilli(), nil
	}
	number, inDays := strings.CutSuffix(text, "d")
	days, err := strconv.ParseUint(number, 10, 16)
	if inDays && err == nil {
		return now.UTC().AddDate(0, 0, -int(days)).UnixMilli(), nil
	}
	date, err := time.Parse(time.DateOnly, text)
	if err == nil {
		return date.UnixMilli(), nil
	}
	for _, clock := range []string{"15:04:05Z07:00", "15:04Z07:00", time.TimeOnly, "15:04"} {
		layout := time.DateOnly + "T" + clock
		t, err := time.Parse(layout, strings.Replace(text, " ", "T", 1))
		if err == nil {
			return t.UnixMilli(), nil
		}
		t, err = time.Parse(layout, "1970-01-01T"+text)
		if err != nil {
			continue
		}
		t = now.Add(-(now.Sub(t) % day))
		if t.UnixMilli() < earliestMs {
			t = t.Add(day)
		}
		return t.UnixMilli(), nil
	}
	return 0, fmt.Errorf("%s must be an age such as 30m, 12h or 7d, or a time in UTC such as 22:00 or 2026-03-01T22:00, not '%s'", name, text)
}

// selects reports whether an event matches. The events of a queue include those that can affect any queue.
func (q *Query) selects(e *Event) bool {
	switch {
	case e.BeginMs > q.UntilMs, e.EndMs < q.SinceMs && e.State != Ongoing:
		return false
	case e.Kind == Omitted:
		return e.Reason != Records && (q.Kind == "" || e.Reason == string(q.Kind))
	case q.Kind != "" && e.Kind != q.Kind, q.Incidents && !e.isIncident():
		return false
	case q.VHost != "" && e.VHost != "" && e.VHost != q.VHost:
		return false
	case q.Queue == "":
		return true
	case e.ObjectType == "queue":
		return e.Object == q.Queue
	}
	return e.Kind == Outage || e.Kind == Alarm || e.Reason == Unreachable || e.ObjectType == "policy"
}
