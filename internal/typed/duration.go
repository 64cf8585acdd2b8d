package typed

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const (
	day = 24 * time.Hour

	durationKind = "a duration, such as 90min, 1h30m or 7d"
)

// durationUnits has the names of each unit. As in RabbitMQ, a month has 30 days, a year 365, and f is a fortnight.
var durationUnits = byName(map[string]time.Duration{
	"ns":                               time.Nanosecond,
	"us µs μs":                         time.Microsecond,
	"ms msec millisecond milliseconds": time.Millisecond,
	"s sec secs second seconds":        time.Second,
	"m min mins minute minutes":        time.Minute,
	"h hr hrs hour hours":              time.Hour,
	"d day days":                       day,
	"w wk week weeks":                  7 * day,
	"f":                                14 * day,
	"mo month months":                  30 * day,
	"y yr year years":                  365 * day,
})

func byName(byNames map[string]time.Duration) map[string]time.Duration {
	units := map[string]time.Duration{}
	for names, unit := range byNames {
		for name := range strings.FieldsSeq(names) {
			units[name] = unit
		}
	}
	return units
}

var (
	// termPattern matches a number and its unit, and what separates them from the next term.
	termPattern = regexp.MustCompile(`^(?i)((\.?\d[\d.,_'’ ]*?|an? ) ?(\pL+))(?:,? and |, ?| )?`)
	// isoPattern matches a duration of ISO 8601, such as P5DT8H. Its groups have the units of isoUnits.
	isoPattern = regexp.MustCompile(`^P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?$`)
	isoUnits   = []string{"y", "mo", "w", "d", "h", "min", "s"}
)

// Duration reads a length of time, such as 90min, 1h30m, 1d, "2 hours" or PT10M. Only 0 needs no unit.
func Duration(text string) (time.Duration, error) {
	d, err := readDuration(squeeze(text))
	return d, explain(err, text, durationKind)
}

func readDuration(text string) (sum time.Duration, _ error) {
	if text == "0" {
		return 0, nil
	}

	// Programs in Go print 1.234s, which a person would have to spell differently.
	if d, err := time.ParseDuration(text); err == nil && d >= 0 && d.String() == text {
		return d, nil
	}

	for rest := spellISO(strings.TrimPrefix(text, "+")); ; {
		m := termPattern.FindStringSubmatch(rest)
		if m == nil {
			return 0, errMalformed
		}

		d, err := readTerm(text, m[1], m[2], m[3])
		if err != nil {
			return 0, err
		}
		if d > durationMax-sum {
			return 0, errMalformed
		}

		sum, rest = sum+d, rest[len(m[0]):]
		if rest == "" {
			return sum, nil
		}
	}
}

// readTerm reads one number of a text with its unit.
func readTerm(text, term, number, unitName string) (time.Duration, error) {
	if unitName == "M" { // a month in RabbitMQ's ages, but a minute to many people
		return 0, ambiguity(text, term, number+" minutes", number+" months")
	}
	unit := durationUnits[strings.ToLower(unitName)]
	if unit == 0 {
		return 0, errMalformed
	}

	n := big.NewRat(1, 1)
	if isArticle := strings.ContainsAny(number, "aA"); !isArticle {
		var err error
		if n, err = readNumber(text, number); err != nil {
			return 0, err
		}
	}

	ns, err := scale(n, int64(unit))
	return time.Duration(ns), err
}

// spellISO replaces a duration of ISO 8601 by its terms, and leaves any other text as it is.
func spellISO(text string) string {
	m := isoPattern.FindStringSubmatch(text)
	if m == nil {
		return text
	}

	var terms strings.Builder
	for i, number := range m[1:] {
		if number != "" {
			terms.WriteString(number + isoUnits[i])
		}
	}
	return terms.String()
}

// FormatDuration spells a duration exactly, with one unit. For whole seconds, that is also an age of RabbitMQ.
func FormatDuration(d time.Duration) string {
	switch {
	case d > day && d%day == 0:
		return fmt.Sprintf("%dD", d/day)
	case d != 0 && d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d != 0 && d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d%time.Second == 0:
		return fmt.Sprintf("%ds", d/time.Second)
	}
	return d.String()
}

// DescribeDuration spells a duration in words, so that its reader sees what was understood: "1 hour 30 minutes".
func DescribeDuration(d time.Duration) string {
	var terms []string
	for _, name := range []string{"day", "hour", "minute", "second", "millisecond"} {
		unit := durationUnits[name]
		switch n := d / unit; {
		case n == 1:
			terms = append(terms, "1 "+name)
		case n > 1:
			terms = append(terms, fmt.Sprintf("%d %ss", n, name))
		}
		d %= unit
	}

	if len(terms) == 0 {
		return "0 seconds"
	}
	return strings.Join(terms, " ")
}
