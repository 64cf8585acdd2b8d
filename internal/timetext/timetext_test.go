package timetext

import (
	"go/build"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// now is a Wednesday. Berlin is at +01:00, and New York has just changed to -04:00.
var now = utc("2026-03-11 09:00:00")

func utc(text string) time.Time {
	t, err := time.Parse(time.DateTime, text)
	if err != nil {
		panic(err)
	}
	return t
}

func TestPast(t *testing.T) {
	for want, texts := range map[string][]string{
		"2026-03-11 09:00:00": {"now", "Now", "0", "0s", "09:00"},
		"2026-03-11 07:30:00": {"90m", "+90m", "90min", "90 minutes ago", "1h30m", "1.5h", "1.5 hours", "1 hour and 30 mins", " 1H  30MIN  AGO "},
		"2026-03-11 08:00:00": {"an hour ago", "-1h", "last hour", "Last 60 minutes", "8:00", "8am", "8 AM", "today 08:00", "08:00Z", "08:00 utc", "09:00 CET", "10:00+02", "10:00 +0200", "10:00 GMT+2"},
		"2026-03-10 22:00:00": {"22:00", "10pm", "yesterday at 22:00", "22:00 yesterday", "Tuesday, 10:00 pm", "18:00 EDT", "03:30+05:30", "18:30-03:30"},
		"2026-03-10 00:00:00": {"yesterday", "Yesterday", "tue", "2026-03-10", "1d9h", "2026/03/10", "2026/3/10", "Mar 10", "10 March", "March 10th, 2026", "1773100800", "@1773100800", "1773100800000"},
		"2026-03-11 00:00:00": {"today", "wednesday", "12am", "midnight", "Mar 11"},
		"2026-03-04 09:00:00": {"1w", "7d", "7D", "168h", "a week ago", "last week", "last Wednesday 9:00", "2026-03-04T09:00", "2026-03-04T10:00:00.000+01:00"},
		"2026-03-04 17:40:07": {"Wed Mar  4 17:40:07 UTC 2026", "Wed Mar  4 06:40:07 PM CET 2026", "Wed 04 Mar 2026 08:40:07 PM +03", "Wed, 04 Mar 2026 17:40:07 +0000"},
		"2025-03-12 00:00:00": {"Mar 12"},
		"2024-02-29 00:00:00": {"Feb 29"},
		"2026-03-09 23:00:00": {"yesterday Europe/Berlin", "2026-03-10 europe/berlin", "2026-03-09 19:00 America/New_York"},
		"2026-03-07 17:00:00": {"saturday noon america/new_york", "2026-03-07 12:00 EST"},
		"2025-10-26 00:30:00": {"2025-10-26 02:30 CEST", "2025-10-26 02:30+02:00"},
		"2025-10-26 01:30:00": {"2025-10-26 02:30 CET"},
		"2025-09-07 04:00:00": {"2025-09-07 America/Santiago"}, // that day began at 01:00
	} {
		for _, text := range texts {
			if got, err := Past("since", text, now); err != nil || !got.Equal(utc(want)) {
				t.Errorf("%q = %v, %v, want %s", text, got.UTC(), err, want)
			}
		}
	}
}

func TestUnclearTimeIsRefusedWithExamples(t *testing.T) {
	for want, texts := range map[string][]string{
		Examples: {
			"", "12", "20260301", "-1h ago", "--1h", "03/04/2026", "2026-02-30", "25:00", "last night", "in 2 hours", "ago", "UTC",
			"22:00 CST", "22:00 IST", "22:00 Local", "22:00 Mars/Olympus", "22:00 ../UTC", "22:00+25:00", "22:00Z CET", "today yesterday", "2h UTC",
			"2026-03-01T01:00:00 01:00", "999999d", "100000d 100000d",
			"Mar", "2026", "Mar 2026", "Feb 30", "Feb 29 2026", "Mar 4 5", "Thu Mar 4 2026", "today Mar 4 2026", "2026-03-04 12",
		},
		"write 2025-10-26T02:30+02:00 or 2025-10-26T02:30+01:00": {"2025-10-26 02:30 Europe/Berlin"},
		"skip that time: give an offset, as in 2026-03-08T03:00": {"2026-03-08 02:30 America/New_York"},
		"EST is not in use on that day: write America/New_York":  {"22:00 EST"},
		"5 minutes or 5 months":                                  {"5M", "5M ago"},
		"at most 200 bytes":                                      {strings.Repeat("1s", 101)},
	} {
		for _, text := range texts {
			if got, err := Past("since", text, now); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q = %v, %v, want an error with %q", text, got, err, want)
			}
		}
	}
}

func TestPeriod(t *testing.T) {
	for _, c := range []struct{ since, until, want string }{
		{"1h", "", "from 2026-03-11 08:00:00 UTC until now"},
		{"1h", "now", "from 2026-03-11 08:00:00 UTC until now"},
		{"2026-03-01", "2026-03-01", "from 2026-03-01 00:00:00 UTC to 2026-03-01 23:59:59 UTC"},
		{"yesterday 14:00", "yesterday", "from 2026-03-10 14:00:00 UTC to 2026-03-10 23:59:59 UTC"},
		{"2026-03-01", "2026-03-02", "from 2026-03-01 00:00:00 UTC to 2026-03-02 00:00:00 UTC"},
		{"2026-03-01 22:00", "23:00", "from 2026-03-01 22:00:00 UTC to 2026-03-01 23:00:00 UTC"},
		{"2026-03-01 22:00", "06:00 Europe/Berlin", "from 2026-03-01 21:00:00 UTC to 2026-03-02 05:00:00 UTC"},
		{"yesterday", "08:00", "from 2026-03-10 00:00:00 UTC to 2026-03-10 08:00:00 UTC"},
		{"2026-03-01", "midnight", "from 2026-03-01 00:00:00 UTC to 2026-03-02 00:00:00 UTC"},
		{"Mar 10", "Mar 12", "from 2026-03-10 00:00:00 UTC to 2026-03-12 00:00:00 UTC"},
		{"Mar 1 2025", "Mar 1", "from 2025-03-01 00:00:00 UTC to 2025-03-01 23:59:59 UTC"},
		{"08:00", "10:00", "from 2026-03-11 08:00:00 UTC to 2026-03-11 10:00:00 UTC"},
		{"22:00", "06:00 Europe/Berlin", "from 2026-03-10 21:00:00 UTC to 2026-03-11 05:00:00 UTC"},
		{"22:00 +01:00", "06:00 UTC", "from 2026-03-10 21:00:00 UTC to 2026-03-11 06:00:00 UTC"},
		{"22:00+01:00", "06:00", "from 2026-03-10 21:00:00 UTC to 2026-03-11 06:00:00 UTC"},
		{"2026-03-08 America/New_York", "2026-03-08", "from 2026-03-08 05:00:00 UTC to 2026-03-09 03:59:59 UTC"}, // 23 hours
		{"2025-10-26 Europe/Berlin", "2025-10-26", "from 2025-10-25 22:00:00 UTC to 2025-10-26 22:59:59 UTC"},    // 25 hours
	} {
		sinceMs, untilMs, err := Period(c.since, c.until, now)
		if got := FormatPeriod(sinceMs, untilMs); err != nil || got != c.want {
			t.Errorf("%q to %q = %s, %v, want %s", c.since, c.until, got, err, c.want)
		}
	}

	for since, until := range map[string]string{"1h": "2h", "today": "yesterday", "tomorrow": "now"} {
		if _, _, err := Period(since, until, now); err == nil || !strings.Contains(err.Error(), "must be later") {
			t.Errorf("%q to %q: %v, want a refusal of the order", since, until, err)
		}
	}
}

func TestTimeOfDayFollowsDaylightSaving(t *testing.T) {
	sinceMs, untilMs, err := Period("22:00", "06:00 America/New_York", utc("2026-03-08 15:00:00"))
	if got := time.Duration(untilMs-sinceMs) * time.Millisecond; err != nil || got != 7*time.Hour {
		t.Errorf("the short night lasts %v, %v, want 7h", got, err)
	}
}

// Scripts rely on these forms.
func TestFormsOfTheStandardLibraryKeepTheirMeaning(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		age := time.Duration(rapid.Int64Range(0, math.MaxInt64/2).Draw(t, "age"))
		if got, err := Past("since", age.String(), now); err != nil || !got.Equal(now.Add(-age)) {
			t.Fatalf("%v = %v, %v", age, got, err)
		}

		offset := time.FixedZone("", 60*rapid.IntRange(-14*60, 14*60).Draw(t, "offset"))
		clock := rapid.SampledFrom([]string{"15:04:05.999999999Z07:00", "15:04:05,000Z07:00", "15:04Z07:00", time.TimeOnly, "15:04"}).Draw(t, "clock")
		layout := time.DateOnly + rapid.SampledFrom([]string{"T", " "}).Draw(t, "separator") + clock
		moment := now.Add(-age).In(offset)
		want, _ := time.Parse(layout, moment.Format(layout))
		if got, err := Past("since", moment.Format(layout), now); err != nil || !got.Equal(want) {
			t.Fatalf("%s = %v, %v", moment.Format(layout), got, err)
		}

		got, err := Past("since", moment.Format(clock), now)
		if err != nil || got.After(now) || now.Sub(got) >= day || got.Sub(want)%day != 0 {
			t.Fatalf("%s = %v, %v, want its latest occurrence", moment.Format(clock), got, err)
		}
	})
}

func TestExpiry(t *testing.T) {
	for want, texts := range map[string][]string{
		"1970-01-01 00:00:00": {"forever"},
		"2026-03-12 08:00:00": {"23h", "in 23 hours", "08:00", "tomorrow 09:00 Europe/Berlin", "thursday 8am", "2026-03-12T08:00:00.5Z"},
		"2026-03-11 10:00:00": {"10:00", "0d1h"},
		"2026-03-18 09:00:01": {"7d1s", "1w 1s", "2026-03-18T10:00:01+01:00"},
	} {
		for _, text := range texts {
			if got, err := Expiry(text, now); err != nil || got != utc(want).UnixMilli() {
				t.Errorf("%q = %v, %v, want %s", text, time.UnixMilli(got).UTC(), err, want)
			}
		}
	}

	for text, want := range map[string]string{
		"": "is neither", "d": "is neither", "7": "is neither", "-1h": "is neither", "2h ago": "is neither", "999999d": "is neither",
		"tomorrow": "add a time", "2027-01-31": "add a time",
		"0d": "not in the future", "0s": "not in the future", "2026-01-01T00:00:00Z": "not in the future",
	} {
		if _, err := Expiry(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", text, err, want)
		}
	}
}

func TestMomentDoesNotDependOnTheDay(t *testing.T) {
	berlin, _ := time.LoadLocation("Europe/Berlin")
	for _, text := range []string{"2027-01-08T08:00:00Z", "2027-01-08 09:00 +0100", "2027-01-08T09:00", "8 Jan 2027 3am EST"} {
		if got, err := Moment(text, berlin); err != nil || !got.Equal(utc("2027-01-08 08:00:00")) {
			t.Errorf("%q = %v, %v", text, got, err)
		}
	}

	for _, text := range []string{"", "2h", "09:00", "2027-01-08", "tomorrow 09:00", "friday 09:00", "Jan 8 09:00", "2027-10-31 02:30"} {
		if got, err := Moment(text, berlin); err == nil {
			t.Errorf("%q = %v, want an error", text, got)
		}
	}
}

// The machines that run tests have a database of zones, so no other test would miss the import.
func TestZonesAreBuiltIn(t *testing.T) {
	p, err := build.ImportDir(".", 0)
	if err != nil || !slices.Contains(p.Imports, "time/tzdata") {
		t.Errorf("imports = %v, %v, want time/tzdata", p.Imports, err)
	}
}
