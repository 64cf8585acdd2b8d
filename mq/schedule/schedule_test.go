package schedule

import (
	"strings"
	"testing"
	"time"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func message(pairs ...any) mq.Content {
	var headers mq.Table
	for i := 0; i < len(pairs); i += 2 {
		headers = append(headers, mq.Field{Key: pairs[i].(string), Value: pairs[i+1]})
	}
	return format.Encode("", "q", basic.Properties{Present: basic.HasHeaders, Headers: headers}, nil)
}

func mustRead(t *testing.T, c mq.Content) Request {
	t.Helper()
	r, err := Read(c, "eta")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func ms(text string) int64 {
	at, _ := time.Parse(time.RFC3339, text)
	return at.UnixMilli()
}

func TestFormsOfATime(t *testing.T) {
	want := ms("2027-03-01T08:00:00Z")
	for _, headers := range [][]any{
		{TimeHeader, want},
		{TimeHeader, float64(want) - 0.5},
		{TimeHeader, "1803888000000"},
		{TimeHeader, []byte(" 1803888000000\n")},
		{TimeHeader, time.UnixMilli(want)},
		{"eta", "2027-03-01T09:00:00+01:00"},
		{"eta", "2027-03-01T07:59:59.999001+00:00"},
		{"eta", "2027-03-01 08:00"},
		{"eta", "2027-03-01T09:00:00", ZoneHeader, "Europe/Berlin"},
		{"eta", nil, TimeHeader, want},
	} {
		if got := mustRead(t, message(headers...)).DueMs; got != want {
			t.Errorf("%v is due at %d, want %d", headers, got, want)
		}
	}
}

func TestInvalidRequestsNameTheirCause(t *testing.T) {
	for want, headers := range map[string][]any{
		"not seconds":            {TimeHeader, int64(1803888000)},
		"is not a delay":         {TimeHeader, int32(5000)},
		"after the year 9999":    {TimeHeader, int64(1803888000000000)},
		"not a bool":             {TimeHeader, true},
		"'eta': \"tomorrow\"":    {"eta", "tomorrow"},
		"'x-schedule': it needs": {RecurrenceHeader, "@every 1s"},
		"cancel': it needs":      {CancelHeader, true},
		"true or false":          {IDHeader, "a", CancelHeader, "soon"},
		"1 to 255 bytes":         {IDHeader, ""},
		"not a cron expression":  {IDHeader, "a", RecurrenceHeader, "0 25 * * *"},
		"30 2 *":                 {IDHeader, "a", RecurrenceHeader, "0 0 30 2 *"},
		"not an interval":        {IDHeader, "a", RecurrenceHeader, "@every 0s"},
		"belongs in the header":  {IDHeader, "a", RecurrenceHeader, "TZ=UTC 0 3 * * *"},
		"Europe/Bonn":            {IDHeader, "a", RecurrenceHeader, "0 3 * * *", ZoneHeader, "Europe/Bonn"},
		"Local":                  {IDHeader, "a", RecurrenceHeader, "0 3 * * *", ZoneHeader, "Local"},
	} {
		if _, err := Read(message(headers...), "eta"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: error %v, want %q", headers, err, want)
		}
	}
}

func TestOccurrences(t *testing.T) {
	for name, c := range map[string]struct{ schedule, from, want string }{
		"the clocks skip it":      {"30 2 * * *", "2027-03-27T12:00:00Z", "03-28T01:30 03-29T00:30"},
		"the clocks repeat it":    {"30 2 * * *", "2027-10-30T12:00:00Z", "10-31T00:30 11-01T01:30"},
		"each hour, they go back": {"30 * * * *", "2027-10-31T00:00:00Z", "10-31T00:30 10-31T01:30 10-31T02:30"},
		"each hour, they skip":    {"30 * * * *", "2027-03-28T00:00:00Z", "03-28T00:30 03-28T01:30 03-28T02:30"},
		"a day or a weekday":      {"0 12 2 * MON", "2027-01-01T00:00:00Z", "01-02T11:00 01-04T11:00"},
		"an interval":             {"@every 24h", "2027-03-27T12:00:00Z", "03-28T12:00 03-29T12:00"},
	} {
		r := mustRead(t, message(IDHeader, int32(7), RecurrenceHeader, c.schedule, ZoneHeader, "Europe/Berlin"))

		var got []string
		for due := r.FirstMs(ms(c.from)); len(got) < len(strings.Fields(c.want)); due = r.Recurrence.NextMs(due, due+5) {
			got = append(got, time.UnixMilli(due).UTC().Format("01-02T15:04"))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func TestAnIntervalKeepsItsPhaseAfterAnOutage(t *testing.T) {
	r := mustRead(t, message(IDHeader, "a", RecurrenceHeader, "@every 10s")).Recurrence
	if next := r.NextMs(earliestMs, earliestMs+35_000); next != earliestMs+40_000 {
		t.Errorf("the next occurrence is after %d ms", next-earliestMs)
	}
}

func TestADeliveredCopySchedulesNothing(t *testing.T) {
	delivered := Delivered(message(IDHeader, "nightly", RecurrenceHeader, "0 3 * * *", ZoneHeader, "Europe/Berlin"), earliestMs)
	if r := mustRead(t, delivered); r != (Request{}) {
		t.Errorf("it asks for %+v", r)
	}

	retry := format.WithHeader(delivered, TimeHeader, int64(2*earliestMs))
	if r := mustRead(t, retry); r != (Request{DueMs: 2 * earliestMs}) {
		t.Errorf("its retry asks for %+v", r)
	}
}
