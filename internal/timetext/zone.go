package timetext

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // the minimal image and Windows have no database of zones
)

// zone is a region or a fixed offset.
type zone struct {
	*time.Location
	// abbreviation, if set, limits the zone to the part of the year that has this name.
	abbreviation string
}

// regionOf has the abbreviations that mean one offset. CST, IST and BST, for example, mean several.
var regionOf = map[string]string{
	"CET": "Europe/Berlin", "CEST": "Europe/Berlin", "EET": "Europe/Athens", "EEST": "Europe/Athens",
	"EST": "America/New_York", "EDT": "America/New_York", "MST": "America/Denver", "MDT": "America/Denver",
	"PST": "America/Los_Angeles", "PDT": "America/Los_Angeles", "JST": "Asia/Tokyo", "KST": "Asia/Seoul",
}

var (
	offsetPattern = regexp.MustCompile(`^(?:UTC|GMT)?([+-])(\d\d?)(?::?(\d\d))?$`)
	// regionPattern excludes "Local", which would be the zone of a node and not that of the person.
	regionPattern = regexp.MustCompile(`^[A-Za-z]+(/[A-Za-z][\w+-]*){1,2}$`)
	wordPattern   = regexp.MustCompile(`[A-Za-z]+`)
)

// readZone returns nil unless text names a zone.
func readZone(text string) *zone {
	upper := strings.ToUpper(text)
	if upper == "Z" || upper == "UTC" || upper == "GMT" {
		return &zone{Location: time.UTC}
	}

	if m := offsetPattern.FindStringSubmatch(upper); m != nil {
		hours, _ := strconv.Atoi(m[1] + m[2]) // the pattern allows only digits
		minutes, _ := strconv.Atoi(m[1] + "0" + m[3])
		if max(hours, -hours) > 24 || max(minutes, -minutes) > 60 { // the limits of time.Parse
			return nil
		}
		return &zone{Location: time.FixedZone(text, hours*3600+minutes*60)}
	}

	if region, ok := regionOf[upper]; ok {
		return loadZone(region, upper)
	}
	if !regionPattern.MatchString(text) {
		return nil
	}
	if z := loadZone(text, ""); z != nil {
		return z
	}

	capitalize := func(word string) string { return strings.ToUpper(word[:1]) + strings.ToLower(word[1:]) }
	return loadZone(wordPattern.ReplaceAllStringFunc(text, capitalize), "")
}

func loadZone(region, abbreviation string) *zone {
	location, err := time.LoadLocation(region)
	if err != nil {
		return nil
	}
	return &zone{location, abbreviation}
}

// A wall time is what a clock and a calendar show, in no zone. It is held as the time in UTC that reads the same.

// wallDate returns the date that the zone has at an instant, as a wall time.
func (z *zone) wallDate(t time.Time) time.Time {
	year, month, dayOfMonth := t.In(z.Location).Date()
	return time.Date(year, month, dayOfMonth, 0, 0, 0, 0, time.UTC)
}

// instants returns when the zone's clocks show a wall time, in order. That is never if daylight saving skips it, and
// twice if it repeats it.
func (z *zone) instants(wall time.Time) (all []time.Time) {
	for _, near := range []time.Time{wall.Add(-day), wall.Add(day)} {
		_, offset := near.In(z.Location).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(z.Location)
		if _, actual := t.Zone(); actual == offset {
			all = append(all, t)
		}
	}
	return slices.CompactFunc(all, time.Time.Equal)
}

// earliest returns the first instant at which the zone's clocks have reached a wall time.
func (z *zone) earliest(wall time.Time) time.Time {
	if all := z.instants(wall); len(all) > 0 {
		return all[0]
	}

	_, change := wall.Add(-day).In(z.Location).ZoneBounds()
	return change
}

// instant returns the only instant of a wall time.
func (z *zone) instant(wall time.Time) (time.Time, error) {
	const layout = "2006-01-02T15:04Z07:00"
	all := z.instants(wall)
	if len(all) == 0 {
		return time.Time{}, fmt.Errorf("the clocks of %s skip that time: give an offset, as in %s", z, z.earliest(wall).Format(layout))
	}

	if z.abbreviation != "" {
		at := slices.IndexFunc(all, func(t time.Time) bool { return t.Format("MST") == z.abbreviation })
		if at < 0 {
			return time.Time{}, fmt.Errorf("%s is not in use on that day: write %s, or an offset as in %s", z.abbreviation, z, all[0].Format(layout))
		}
		return all[at], nil
	}

	if len(all) > 1 {
		return time.Time{}, fmt.Errorf("the clocks of %s show that time twice: write %s or %s", z, all[0].Format(layout), all[1].Format(layout))
	}
	return all[0], nil
}
