package timetext

import (
	"regexp"
	"strings"
	"time"
)

// calendarTime is a day, a time of day or both, with an optional zone.
type calendarTime struct {
	// date returns the day as a wall time. It is nil if the text names none.
	date     func(today time.Time, d direction) time.Time
	named    namedDate
	clock    time.Duration
	hasClock bool
	zone     *zone // nil if the text names none
	// sharesZone is set if the zone is a word of its own. An offset that is attached, as in RFC 3339, belongs to one time.
	sharesZone bool
}

// direction tells which occurrence of a weekday or a time of day is meant.
type direction int

const (
	backwards direction = -1
	forwards  direction = 1
)

var (
	dateAndClockPattern = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[Tt](\d)`)
	meridiemPattern     = regexp.MustCompile(`(?i)(\d) ([ap]m)\b`)
	lastPattern         = regexp.MustCompile(`(?i)\blast `)
	attachedZonePattern = regexp.MustCompile(`^(\d+:[\d:.,]+)([Zz]|[+-][\d:]+)$`)
)

// readCalendarTime reads the parts in any order. It fails if one is unknown or is given twice.
func readCalendarTime(text string) (c calendarTime, ok bool) {
	text = dateAndClockPattern.ReplaceAllString(spellUnixTime(text), "$1 $2")
	text = meridiemPattern.ReplaceAllString(text, "$1$2")
	text = lastPattern.ReplaceAllString(text, "last-")

	for word := range strings.FieldsSeq(text) {
		if !c.addWord(strings.TrimSuffix(word, ",")) {
			return c, false
		}
	}
	if c.named != (namedDate{}) {
		ok = c.useNamedDate()
		return c, ok
	}
	return c, c.date != nil || c.hasClock
}

// useNamedDate fails unless the date exists. Only a date with a year may have a weekday, which must be the right one.
func (c *calendarTime) useNamedDate() bool {
	if !c.named.isValid() {
		return false
	}

	other := c.date
	c.date = c.named.nearest
	if other == nil {
		return true
	}

	// A weekday is the only word that gives the date both from that day and from the day before.
	date, _ := c.named.in(c.named.year)
	return c.named.year != 0 && other(date, backwards).Equal(date) && other(date.Add(-day), forwards).Equal(date)
}

func (c *calendarTime) addWord(word string) bool {
	lower := strings.ToLower(word)
	if lower == "at" {
		return !c.hasClock
	}

	if m := attachedZonePattern.FindStringSubmatch(word); m != nil {
		return c.addWord(m[1]) && c.setZone(m[2])
	}

	if date := readDate(lower); date != nil {
		isFirst := c.date == nil
		c.date = date
		return isFirst
	}

	if clock, ok := readClock(lower); ok {
		isFirst := !c.hasClock
		c.clock, c.hasClock = clock, true
		return isFirst
	}

	if c.named.addWord(lower) {
		return true
	}

	c.sharesZone = true
	return c.setZone(word)
}

func (c *calendarTime) setZone(text string) bool {
	isFirst := c.zone == nil
	c.zone = readZone(text)
	return isFirst && c.zone != nil
}

var daysFromToday = map[string]int{"yesterday": -1, "today": 0, "tomorrow": 1}

// readDate returns nil unless word is a day. Numbers must begin with the year, because 03/04 is in March or in April.
func readDate(word string) func(today time.Time, d direction) time.Time {
	for _, layout := range []string{"2006-1-2", "2006/1/2"} {
		if date, err := time.Parse(layout, word); err == nil {
			return func(time.Time, direction) time.Time { return date }
		}
	}
	if days, ok := daysFromToday[word]; ok {
		return func(today time.Time, _ direction) time.Time { return today.AddDate(0, 0, days) }
	}

	word, isLast := strings.CutPrefix(word, "last-")
	for weekday := range time.Weekday(7) {
		name := strings.ToLower(weekday.String())
		if word != name && word != name[:3] {
			continue
		}

		return func(date time.Time, d direction) time.Time {
			if isLast {
				date, d = date.Add(-day), backwards
			}
			for date.Weekday() != weekday {
				date = date.AddDate(0, 0, int(d))
			}
			return date
		}
	}
	return nil
}

// readClock returns the time since 00:00. A bare number could be an hour or an age, and is not read.
func readClock(word string) (time.Duration, bool) {
	switch word {
	case "noon":
		word = "12:00"
	case "midnight":
		word = "00:00"
	}

	for _, layout := range []string{time.TimeOnly, "15:04", "3:04:05pm", "3:04pm", "3pm"} {
		if t, err := time.Parse(layout, word); err == nil {
			return t.Sub(t.Truncate(day)), true
		}
	}
	return 0, false
}

func (c *calendarTime) zoneOrUTC() *zone {
	if c.zone == nil {
		return &zone{Location: time.UTC}
	}
	return c.zone
}

// wall returns the wall time that is meant. Without a date, that is the occurrence next to now in the direction.
func (c *calendarTime) wall(now time.Time, d direction) time.Time {
	z := c.zoneOrUTC()
	today := z.wallDate(now)
	if c.date != nil {
		return c.date(today, d).Add(c.clock)
	}

	wall := today.Add(c.clock)
	isAhead := z.earliest(wall).After(now)
	if isAhead != (d == forwards) {
		return wall.AddDate(0, 0, int(d))
	}
	return wall
}

// instant places a wall time in the zone. A day begins even if daylight saving skips or repeats its midnight.
func (c *calendarTime) instant(wall time.Time) (time.Time, error) {
	if !c.hasClock {
		return c.zoneOrUTC().earliest(wall), nil
	}
	return c.zoneOrUTC().instant(wall)
}
