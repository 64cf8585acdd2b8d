package envelope

import (
	"strings"
	"testing"
)

func TestMissingMessagesRequireRemovalReason(t *testing.T) {
	const messages, missing = 100, 70 // the first sink does not receive messages 70 and 71
	for _, c := range []struct {
		load          string
		removed       removalCounts
		wantExplained bool
	}{
		{"", nil, false},
		{"", removalCounts{"q0": {"acknowledged": 100, "expired": 2, "purged": 2, "max_length": 2}}, false},
		{"ttl=5", removalCounts{"q0": {"expired": 2}}, true},
		{"ttl=5", removalCounts{"q0": {"expired": 1}}, false},
		{"ttl=5", removalCounts{"q1": {"expired": 2}}, false},
		{"ttl=5 dead=durable", removalCounts{"q0": {"expired": 2, "dead_lettered": 2}}, false},
		{"limit=5 event=purge", removalCounts{"q0": {"max_length": 1, "purged": 1}}, true},
		{"limit=5 overflow=reject-publish", removalCounts{"q0": {"max_length": 2}}, false},
		{"acks=automatic", removalCounts{"q0": {"delivered_without_ack": 100}}, false},
		{"acks=automatic event=restart", removalCounts{"q0": {"delivered_without_ack": 100}}, true},
		{"event=delete", nil, true},
		{"kind=stream prefetch=1 consumers=4", nil, false},
	} {
		l, err := Parse("messages=101 queues=2 " + c.load)
		if err != nil {
			t.Fatal(err)
		}
		tracker := newMessageTracker(l)
		for number := range messages { // the last message is not accepted, and need not arrive
			tracker.accepted.add(number)
			for sink := range l.sinkCount() {
				if sink > 0 || number != missing && number != missing+1 {
					tracker.recordArrival(sink, number)
					tracker.recordArrival(sink, number) // a duplicate does not replace another message
				}
			}
		}
		if report := tracker.describeMissing(c.removed); (report == "") != c.wantExplained || !c.wantExplained && !strings.Contains(report, "from message 70") {
			t.Errorf("load %q, removals %v: unexpected describeMissing result %q", c.load, c.removed, report)
		}
	}
}

func TestMissingMessagesIgnoredOnlyForDeletedQueues(t *testing.T) {
	l, err := Parse("queues=2 event=delete")
	if err != nil {
		t.Fatal(err)
	}
	tracker := newMessageTracker(l)
	tracker.accepted.add(0)
	if report := tracker.describeMissing(nil); !strings.Contains(report, "q1 lacks 1") {
		t.Errorf("describeMissing = %q, want one message missing in q1", report)
	}
}

func TestOrderIsPerSubscriptionAndPublisher(t *testing.T) {
	l, err := Parse("messages=10 publishers=3 queues=2")
	if err != nil {
		t.Fatal(err)
	}
	for publisher := range l.Publishers {
		for number := l.firstMessage(publisher); number < l.firstMessage(publisher+1); number++ {
			if got := l.publisherOf(number); got != publisher {
				t.Errorf("message %d: want publisher %d, got %d", number, publisher, got)
			}
		}
	}
	o := newOrderChecker(l)
	for _, d := range []struct {
		subscription, number int
		want                 bool
	}{{0, 9, true}, {0, 0, true}, {0, 2, true}, {1, 1, true}, {0, 1, false}, {1, 1, false}} {
		if o.recordInOrder(d.subscription, d.number) != d.want {
			t.Errorf("recordInOrder returned the wrong result for %+v", d)
		}
	}
}
