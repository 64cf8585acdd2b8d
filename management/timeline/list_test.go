package timeline

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"warren/management/diagnosis"
)

func observation(kind Kind, node string, beginMs, endMs int64, state State) *Event {
	return &Event{Node: node, Facts: Facts{Subject: Subject{Kind: kind}, BeginMs: beginMs, EndMs: endMs, State: state}}
}

func TestObservationsOfOneOccurrenceAreMerged(t *testing.T) {
	for want, events := range map[string][]*Event{
		"1-9 ended [a b];":             {observation(Node, "b", 2, 9, Ended), observation(Node, "a", 1, 8, Ended)},
		"1-2 ended [a];5-6 ended [a];": {observation(Node, "a", 1, 2, Ended), observation(Node, "a", 5, 6, Ended)},
		"1-50 ongoing [a b];":          {observation(Finding, "a", 1, 2, EndUnknown), observation(Finding, "b", 50, 50, Ongoing)},
		"1-1 ended [a];1-1 ended [b];": {observation(Change, "a", 1, 1, Ended), observation(Change, "b", 1, 1, Ended)},
	} {
		got := ""
		for _, x := range mergeObservations(events) {
			got += fmt.Sprintf("%d-%d %s %v;", x.BeginMs, x.EndMs, x.State, x.SeenBy)
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLimitKeepsRareEvents(t *testing.T) {
	events := []*Event{observation(Alarm, "a", 0, 0, Ended)}
	for i := range int64(100) {
		events = append(events, observation(Change, "a", i, i, Ended))
	}
	got := limitFairly(mergeObservations(events), 3)
	if len(got) != 3 || got[0].Kind != Alarm || got[2].BeginMs != 99 {
		t.Errorf("got %d entries, beginning with %+v", len(got), got[0])
	}
}

func TestVHostHasNoErrorsOfOtherApplications(t *testing.T) {
	q := Query{VHost: "shop"}
	for vhost, want := range map[string]bool{"shop": true, "other": false, "": false} {
		e := observation(ClientError, "a", 0, 0, Ended)
		e.VHost = vhost
		if got := q.selects(e); got != want {
			t.Errorf("an error in the vhost %q is selected: %v, want %v", vhost, got, want)
		}
	}
}

func TestParseQuery(t *testing.T) {
	now := time.Date(2026, 3, 8, 0, 0, 0, 0, time.UTC)
	parse := func(text string) (Query, error) {
		values, _ := url.ParseQuery(text)
		return ParseQuery("", values.Get, now)
	}
	for _, since := range []string{"7d", "168h", "2026-03-01T00:00", "2026-03-01+00:00:00", "2026-03-01", "2026-03-01T01:00:00%2B01:00"} {
		q, err := parse("since=" + since)
		if err != nil || q.SinceMs != now.Add(-Retention).UnixMilli() {
			t.Errorf("since %s = %v, %v", since, time.UnixMilli(q.SinceMs), err)
		}
	}
	for _, text := range []string{"since=12", "since=-1x", "until=2d", "kind=x", "limit=0", "limit=5001", "incidents=x"} {
		_, err := parse(text)
		if err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestTimeOfDayIsItsLatestOccurrence(t *testing.T) {
	now := time.Date(2026, 3, 8, 9, 0, 0, 0, time.UTC)
	for text, hours := range map[string]time.Duration{"08:00": 1, "22:00:00": 11, "08:00+02:00": 3} {
		q, err := ParseQuery("", url.Values{"since": {text}}.Get, now)
		if err != nil || q.SinceMs != now.Add(-hours*time.Hour).UnixMilli() {
			t.Errorf("%s = %v, %v", text, time.UnixMilli(q.SinceMs), err)
		}
	}
}

func TestUnresponsiveNodeIsShownOnlyWithoutItsOwnEvent(t *testing.T) {
	related := indexEvents([]*Event{observation(Node, "a", 60_000, 90_000, Ended)}, "")
	for beginMs, want := range map[int64]bool{0: false, 59_000: true} {
		e := observation(Finding, "a", beginMs, 59_000, EndUnknown)
		e.Reason = string(diagnosis.NodeUnresponsive)
		if related.repeatsNodeEvent(e) != want {
			t.Errorf("from %d ms: want hidden = %v", beginMs, want)
		}
	}
}

func TestNightCanBeQueriedAtAnyHour(t *testing.T) {
	options := map[string]string{"since": "22:00", "until": "06:00"}
	for hour := range 24 {
		now := time.Date(2026, 3, 1, hour, 30, 0, 0, time.UTC)
		q, err := ParseQuery("", func(name string) string { return options[name] }, now)
		span := time.Duration(q.UntilMs-q.SinceMs) * time.Millisecond
		if err != nil || span != 8*time.Hour {
			t.Errorf("at %d:30, the query spans %v (%v), want 8h", hour, span, err)
		}
	}
}
