package transfer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
	"warren/mq/format"
)

func TestRestoredDeadLetterWaitsAgain(t *testing.T) {
	for _, reason := range []string{"rejected", "expired", "delivery_limit"} {
		for _, destination := range []string{"missing", "full", "transient"} {
			for _, atomic := range []bool{false, true} {
				if atomic && destination == "full" {
					continue // it is saved in its destination
				}
				t.Run(fmt.Sprintf("%s/%s/atomic=%v", reason, destination, atomic), func(t *testing.T) {
					withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
						h.declareIn(1, "source", "x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", "at-least-once",
							"x-overflow", "reject-publish", "x-delivery-limit", int32(0), "x-atomic-transactions", atomic)
						if destination != "missing" {
							h.s.MustChange(t, mq.QueueDeclare{Name: "blocked", Durable: destination == "full", Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish")},
								mq.QueueBind{Queue: "blocked", Exchange: "amq.fanout"})
							h.s.PublishTo(t, "", "blocked", "own", -1)
						}
						h.checkRestoreOfDeadLetter(t, reason)
					})
				})
			}
		}
	}
}

// checkRestoreOfDeadLetter restores a backup of "source", which cannot get rid of a dead letter, into "q".
func (h *handoverCluster) checkRestoreOfDeadLetter(t *testing.T, reason string) {
	if reason == "expired" {
		h.s.PublishTo(t, "", "source", "letter", 1)
	} else {
		h.s.PublishTo(t, "", "source", "letter", -1)
		h.s.MustSettle(t, map[string]mq.Verdict{"rejected": mq.Discard, "delivery_limit": mq.Fail}[reason], h.s.MustGet(t, "source"))
	}
	h.s.PublishTo(t, "", "source", "work", -1)
	<-time.After(time.Second)
	n := h.Nodes[2]
	saved := n.ReadBackup(t, n.MustCapture(t), "source")
	for i, want := range []string{"work", ""} { // the repetition meets a new leader
		if _, err := n.Restore(t.Context(), n.View().Queue("/", "q"), 7, saved); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(h.s.GetAll(t, "q"), " "); got != want {
			t.Fatalf("restore %d: the queue delivered %q, want %q", i, got, want)
		}
		<-time.After(time.Second)
		h.SetLeader(1, h.Nodes[1-i])
	}
	h.addDestination("dead")
	h.s.MustChange(t, mq.QueueDelete{Name: "blocked"})
	<-time.After(time.Minute)
	letters := n.ReadBackup(t, n.MustCapture(t), "dead")
	if len(letters) != 2 {
		t.Fatalf("%d dead letters arrived, want the original and the restored one", len(letters))
	}
	for _, m := range letters {
		if got, _ := format.Headers(m.Content).Get("x-first-death-reason"); got != reason {
			t.Errorf("reason = %v, want %s", got, reason)
		}
	}
}

func TestRestoredDeadLettersKeepOrderAndLengthLimit(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addFullDestination()
		h.declareIn(1, "source", "x-dead-letter-exchange", "amq.fanout", "x-max-length", int32(1))
		h.s.PublishNumbers(t, "source", 3)
		<-time.After(time.Second)
		saved := h.wantNewBackup("full: own; source: 2 0 1")["source"]
		takeInTurn := func(bodies ...string) {
			for _, want := range bodies {
				<-time.After(10 * time.Second)
				h.wantNewBackupOf("full", want)
				h.s.MustSettle(t, mq.Discard, h.s.MustGet(t, "full"))
			}
		}
		takeInTurn("own", "0")
		<-time.After(10 * time.Second)
		if _, err := h.Nodes[2].Restore(t.Context(), h.Nodes[2].View().Queue("/", "q"), 7, saved); err != nil {
			t.Fatal(err)
		}
		takeInTurn("1", "0", "1")
		h.wantNewBackupOf("q", "2")
	})
}

// wantNewBackupOf requires that a queue has exactly one message.
func (h *handoverCluster) wantNewBackupOf(queue, body string) {
	h.T.Helper()
	r := h.Nodes[2].MustCapture(h.T)
	defer r.Close(h.T.Context())
	all := h.Nodes[2].ReadBackup(h.T, r, queue)
	if len(all) != 1 || string(all[0].Content.Body()) != body {
		h.T.Fatalf("%s has %v, want only %q", queue, all, body)
	}
}
