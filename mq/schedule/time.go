package schedule

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // a node needs no files to know the zones

	"warren/internal/timetext"
	"warren/mq"
)

const (
	// A number below earliestMs, in 1973, is a delay or counts seconds. Taking it for a time would deliver the message at once.
	earliestMs = 1e11
	// latestMs is the end of the year 9999. A higher number counts microseconds or nanoseconds.
	latestMs = 253_402_300_799_999
)

// parseTime returns milliseconds since 1970, rounded up so that no message is early. A text without an offset is a time in
// zone, or else in UTC. The number 0 means no time.
func parseTime(v any, zone *time.Location) (int64, error) {
	switch v := v.(type) {
	case time.Time:
		return checkMs(float64(v.UnixMilli()))
	case float64:
		return checkMs(v)
	case string:
		return parseTimeText(strings.TrimSpace(v), cmp.Or(zone, time.UTC))
	}

	if ms, isInteger := mq.Int(v); isInteger {
		return checkMs(float64(ms))
	}
	return 0, fmt.Errorf("a time is a long with milliseconds since 1970, or an ISO 8601 text, and not a %s", mq.TypeName(v))
}

func parseTimeText(text string, zone *time.Location) (int64, error) {
	if ms, err := strconv.ParseFloat(text, 64); err == nil {
		return checkMs(ms)
	}

	t, err := timetext.Moment(text, zone)
	if err != nil {
		return 0, fmt.Errorf("%w. A time can also be milliseconds since 1970", err)
	}
	return max(1, t.Add(time.Millisecond-1).UnixMilli()), nil
}

func checkMs(ms float64) (int64, error) {
	switch {
	case ms == 0:
		return 0, nil
	case ms > latestMs:
		return 0, fmt.Errorf("%.0f is after the year 9999; a time counts milliseconds since 1970", ms)
	case ms >= earliestMs:
		return int64(math.Ceil(ms)), nil
	}
	return 0, fmt.Errorf("%.0f is before 1973; a time counts milliseconds since 1970, not seconds, and is not a delay", ms)
}

func parseZone(v any) (*time.Location, error) {
	text, _ := v.(string)
	name := strings.TrimSpace(text)

	// The local zone differs between nodes.
	zone, err := time.LoadLocation(name)
	if err != nil || zone == time.Local || name == "localtime" || name == "" {
		return nil, fmt.Errorf("%.64q is not the name of a time zone, such as Europe/Berlin or UTC", fmt.Sprint(v))
	}
	return zone, nil
}
