package timetext

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	dayOfMonthPattern = regexp.MustCompile(`^(\d\d?)(?:st|nd|rd|th)?$`)
	yearPattern       = regexp.MustCompile(`^\d{4}$`)
	// unixPattern has the lengths that seconds and milliseconds have since 2001. A shorter number may be an age or a date.
	unixPattern = regexp.MustCompile(`^@?(\d{10})(\d{3})?$`)
)

// namedDate is a date with the name of its month, as in "Jan 4". Its words can be apart, as in the output of date(1).
// The parts that the text lacks are 0.
type namedDate struct {
	year  int
	month time.Month
	day   int
}

// addWord reports whether a word in lower case is a part that n still lacks.
func (n *namedDate) addWord(word string) bool {
	if m := dayOfMonthPattern.FindStringSubmatch(word); m != nil && n.day == 0 {
		n.day, _ = strconv.Atoi(m[1])
		return n.day > 0
	}
	if yearPattern.MatchString(word) && n.year == 0 {
		n.year, _ = strconv.Atoi(word)
		return n.year > 0
	}

	for month := time.January; month <= time.December && n.month == 0; month++ {
		if name := strings.ToLower(month.String()); word == name || word == name[:3] {
			n.month = month
			return true
		}
	}
	return false
}

// in returns the date in a year, as a wall time.
func (n namedDate) in(year int) (date time.Time, exists bool) {
	date = time.Date(year, n.month, n.day, 0, 0, 0, 0, time.UTC)
	return date, date.Month() == n.month && date.Day() == n.day
}

func (n namedDate) isValid() bool {
	const leapYear = 2000
	_, exists := n.in(leapYear)
	if n.year != 0 {
		_, exists = n.in(n.year)
	}
	return exists
}

// nearest returns a valid date. Without a year, that is its occurrence next to today in the direction.
func (n namedDate) nearest(today time.Time, d direction) time.Time {
	if n.year != 0 {
		date, _ := n.in(n.year)
		return date
	}

	for year := today.Year(); ; year += int(d) {
		if date, exists := n.in(year); exists && date.Compare(today) != -int(d) {
			return date
		}
	}
}

// spellUnixTime replaces the seconds or milliseconds since the Unix epoch, and leaves any other text as it is.
func spellUnixTime(text string) string {
	m := unixPattern.FindStringSubmatch(text)
	if m == nil {
		return text
	}

	seconds, _ := strconv.ParseInt(m[1], 10, 64) // the pattern allows only digits
	ms, _ := strconv.ParseInt("0"+m[2], 10, 64)
	return time.UnixMilli(seconds*1000 + ms).UTC().Format(time.RFC3339Nano)
}
