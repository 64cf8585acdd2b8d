package audit

import (
	"fmt"
	"strings"
	"testing"

	"warren/mq"
)

// Neither a tool that logs in with every request nor a long name may fill the disk.
func TestTrailSkipsRepeatedLoginsAndTruncatesText(t *testing.T) {
	var b strings.Builder
	trail := New("one", &b)
	record := func(e mq.Event, wantLines int) {
		t.Helper()
		before := strings.Count(b.String(), "\n")
		trail.Record(e)
		if strings.Count(b.String(), "\n")-before != wantLines {
			t.Errorf("event %+v wrote the wrong number of lines: %s", e, b.String())
		}
	}
	login := func(via, address string, result mq.EventResult) mq.Event {
		return mq.Event{Action: mq.ActionLogin, By: mq.Author{User: "ann", Address: address, Via: via}, Result: result}
	}
	record(login("http", "10.0.0.1:5", mq.EventDone), 1)
	record(login("http", "10.0.0.1:6", mq.EventDone), 0)
	record(login("http", "10.0.0.2:6", mq.EventDone), 1)
	record(login("http", "10.0.0.1:5", mq.EventRefused), 1)
	record(login("amqp", "10.0.0.1:5", mq.EventDone), 1)
	record(login("amqp", "10.0.0.1:5", mq.EventDone), 1)
	for i := range 2 * loginsMax {
		trail.Record(login("http", fmt.Sprintf("10.0.%d.%d:5", i/256, i%256), mq.EventDone))
	}
	if len(trail.logins) > loginsMax {
		t.Errorf("%d logins are tracked, want at most loginsMax", len(trail.logins))
	}
	b.Reset()
	record(mq.Event{Object: strings.Repeat("é\n", 100_000)}, 1)
	if len(b.String()) > 2*textBytesMax {
		t.Errorf("a line has %d bytes, want it truncated", len(b.String()))
	}
}

// A client that keeps retrying must not evict the refusals of other clients.
func TestTrailKeepsRecentRefusals(t *testing.T) {
	trail := New("one", nil)
	refuse := func(user, address string) {
		trail.Record(mq.Event{Action: mq.ActionLogin, By: mq.Author{User: user, Address: address}, Result: mq.EventRefused, Reason: "why"})
	}
	trail.Record(mq.Event{Action: mq.ActionLogin, Result: mq.EventDone})
	refuse("ann", "10.0.0.1:1")
	for port := range 2 * refusalsMax {
		refuse("bob", fmt.Sprint("10.0.0.1:", port))
	}
	all := trail.Refusals()
	if len(all) != 2 || all[0].User != "bob" || all[0].Times != 2*refusalsMax || all[1].User != "ann" || all[1].Times != 1 || all[1].Reason != "why" {
		t.Errorf("refusals = %+v, want one for bob with all repeats, then one for ann", all)
	}
	for i := range 2 * refusalsMax {
		refuse(fmt.Sprint("user", i), "10.0.0.1:1")
	}
	if all := trail.Refusals(); len(all) != refusalsMax || all[0].User != fmt.Sprint("user", 2*refusalsMax-1) {
		t.Errorf("got %d refusals, the newest for %s", len(all), all[0].User)
	}
}
