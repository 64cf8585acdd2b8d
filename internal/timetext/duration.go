package timetext

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// units has no months and years, because their lengths vary.
var units = map[string]time.Duration{
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": 7 * day, "wk": 7 * day, "week": 7 * day, "weeks": 7 * day,
}

// termPattern matches a number and its unit, and what separates them from the next term.
var termPattern = regexp.MustCompile(`^(?i)(\d+(?:\.\d+)?|an? ) ?([a-z]+)(?:,? and |, | )?`)

// Duration reads a length of time, such as 1h30m, 90min, 1w or "2 hours". A day has 24 hours.
func Duration(text string) (time.Duration, error) {
	d, ok := readDuration(squeeze(text))
	if !ok {
		return 0, fmt.Errorf("'%s' is not a duration such as 90min, 12h, 7d or 1w", text)
	}
	return d, nil
}

func readDuration(text string) (sum time.Duration, ok bool) {
	for {
		term, rest, ok := cutTerm(text)
		overflows := term > math.MaxInt64-sum
		if !ok || overflows {
			return 0, false
		}

		sum += term
		if rest == "" {
			return sum, sum >= 0
		}
		text = rest
	}
}

func cutTerm(text string) (d time.Duration, rest string, ok bool) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, "", true
	}

	m := termPattern.FindStringSubmatch(text)
	if m == nil || m[2] == "M" { // a month in queue arguments, but a minute to many people
		return 0, "", false
	}

	number, err := strconv.ParseFloat(m[1], 64)
	if err != nil { // "an hour"
		number = 1
	}

	unit := units[strings.ToLower(m[2])]
	if unit == 0 || number >= float64(math.MaxInt64/unit) {
		return 0, "", false
	}

	// A float64 cannot hold the nanoseconds of a long duration.
	whole, fraction := math.Modf(number)
	return time.Duration(whole)*unit + time.Duration(math.Round(fraction*float64(unit))), text[len(m[0]):], true
}

// squeeze leaves one space between words, and none around them.
func squeeze(text string) string { return strings.Join(strings.Fields(text), " ") }
