package mq

import (
	"math"
	"time"
)

// Clients and operators give periods in milliseconds, up to the largest int64. The functions in this file
// saturate, because a period that overflows ends at once.

const (
	// timeMsMax is the end of the year 9999, the latest time that RFC 3339 can express.
	timeMsMax = 253_402_300_799_999
	// durationMsMax is about 146 years, so that the sum of two durations does not overflow.
	durationMsMax = math.MaxInt64 / 2 / int64(time.Millisecond)
)

// AddMs returns the time that follows timeMs by periodMs, or the end of the year 9999 if that is earlier.
// Times are in milliseconds since 1970. periodMs must not be negative.
func AddMs(timeMs, periodMs int64) int64 {
	if timeMs > timeMsMax-periodMs {
		return timeMsMax
	}
	return timeMs + periodMs
}

// Duration converts milliseconds to a duration of at most about 146 years in either direction.
func Duration(ms int64) time.Duration {
	return time.Duration(max(-durationMsMax, min(ms, durationMsMax))) * time.Millisecond
}
