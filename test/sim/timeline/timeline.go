// Package timeline holds the times of the models, and formats their histories. Times are
// measured from the start of a run.
package timeline

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Never is the end of a span that has not ended, or whose end is unknown.
const Never = time.Duration(math.MaxInt64 / 2)

// Span is a time interval.
type Span struct{ From, To time.Duration }

// Overlaps reports whether the spans have an instant in common.
func (s Span) Overlaps(o Span) bool { return s.From <= o.To && o.From <= s.To }

// Lines collects the events of a history.
type Lines []line

type line struct {
	at   time.Duration
	text string
}

// Add adds an event.
func (l *Lines) Add(at time.Duration, format string, args ...any) {
	*l = append(*l, line{at, strings.ReplaceAll(fmt.Sprintf(format, args...), Never.String(), "never")})
}

// String lists the events in chronological order.
func (l Lines) String() string {
	slices.SortStableFunc(l, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	var b strings.Builder
	for _, line := range l {
		fmt.Fprintf(&b, "%9.4f %s\n", line.at.Seconds(), line.text)
	}
	return b.String()
}
