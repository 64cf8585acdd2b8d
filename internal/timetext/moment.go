package timetext

import (
	"fmt"
	"time"
)

// Moment reads a date and a time of day that mean the same whenever they are read, such as "2027-01-08 09:00 +0100".
// They are in the given location unless the text names a zone.
func Moment(text string, location *time.Location) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339, text); err == nil { // programs send this form with each message, and it is far cheaper
		return t, nil
	}

	c, ok := readMoment(text)
	if !ok {
		return time.Time{}, fmt.Errorf("%.64q must be a date and a time, such as 2027-03-01T09:00:00Z or '2027-03-01 09:00 +0100'", text)
	}
	if c.zone == nil {
		c.zone = &zone{Location: location}
	}

	t, err := c.instant(c.wall(time.Time{}, forwards))
	if err != nil {
		return t, fmt.Errorf("%q is not one moment: %w", text, err)
	}
	return t, nil
}

func readMoment(text string) (c calendarTime, ok bool) {
	if len(text) > textBytesMax {
		return c, false
	}

	c, ok = readCalendarTime(squeeze(text))
	if !ok || c.date == nil || !c.hasClock {
		return c, false
	}

	// A weekday, "tomorrow" and a date without a year depend on the day on which they are read.
	early, late := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	return c, c.date(early, forwards).Equal(c.date(late, forwards))
}
