package node

import (
	"fmt"
	"strings"
	"testing"

	"warren/mq"
)

// Neither a tool that logs in with every request nor a long name may fill the disk.
func TestTrailSkipsRepeatedLoginsAndTruncatesText(t *testing.T) {
	var b strings.Builder
	trail := newAuditTrail("one", &b)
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
	record(login("amqp", "10.0.0.1:5", mq.EventFailed), 0)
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
