package queuearg

import (
	"math"
	"strconv"
	"strings"
)

const dayMs = 24 * 3600 * 1000

// unitMs has the units of an age. As in RabbitMQ, a month has 30 days and a year has 365.
var unitMs = map[byte]int64{'s': 1000, 'm': 60_000, 'h': 3_600_000, 'D': dayMs, 'M': 30 * dayMs, 'Y': 365 * dayMs}

// ParseAge converts an age, such as "7D", to milliseconds. The number must be positive.
// The result is capped at math.MaxInt64.
func ParseAge(s string) (ms int64, ok bool) {
	if len(s) < 2 {
		return 0, false
	}
	digits, unit := s[:len(s)-1], unitMs[s[len(s)-1]]
	if unit == 0 || strings.Trim(digits, "0123456789") != "" {
		return 0, false
	}
	n, _ := strconv.ParseInt(digits, 10, 64) // the largest value on overflow
	if n > math.MaxInt64/unit {
		return math.MaxInt64, true
	}
	return n * unit, n > 0
}

// isZeroAge reports whether s is 0, with or without a unit.
func isZeroAge(s string) bool {
	return s == "0" || len(s) == 2 && s[0] == '0' && unitMs[s[1]] != 0
}
