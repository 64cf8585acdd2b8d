package undo

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node"
	"warren/node/nodetest"
)

func TestHistorySaysThatARemovalWasPermanent(t *testing.T) {
	path := limitFile(t)
	for _, tt := range []struct {
		line      string
		isAudited bool // list_changes has it too
	}{
		{"purge_queue q", true}, {"delete_queue q", true}, {"delete_queue --if-unused q", true}, {"delete_vhost /", true},
		{`set_policy small ^q$ {"max-length":2}`, true}, {"import_definitions " + path, true}, {"move_messages --delete q", false},
	} {
		t.Run(strings.Fields(tt.line)[0], func(t *testing.T) {
			for _, option := range []string{"", "--permanent"} {
				withSite(t, func(t *testing.T, s *site) {
					s.fill("q", 5, nil)
					s.ctl(tt.line + " " + option)
					nodetest.PassTime(t, 5*time.Second)

					if out := s.ctl("timeline --kind=change").out; strings.Contains(out, "[permanent") != (option != "") {
						t.Errorf("with %q, the timeline is:\n%s", option, out)
					}
					if out := s.ctl("list_changes").out; tt.isAudited && strings.Contains(out, "permanent") != (option != "") {
						t.Errorf("with %q, the changes are:\n%s", option, out)
					}
				})
			}
		})
	}
}

func TestLogSaysThatARemovalWasPermanent(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var log nodetest.LogBuffer
		cfg := nodetest.SingleNodeConfig(t, "one")
		s := siteOf(nodetest.StartLogging(t, cfg, slog.New(slog.NewTextHandler(&log, nil)), func(*node.Parts) {}).AwaitReady())
		s.fill("q", 1, nil)

		s.ctl("purge_queue q")
		s.request("guest", 204, "DELETE", "/api/queues/%2F/q/contents", "")
		if text := log.Take(); strings.Contains(text, "permanent=") {
			t.Errorf("the log of ordinary purges is:\n%s", text)
		}

		s.ctl("purge_queue --permanent q")
		s.request("guest", 204, "DELETE", "/api/queues/%2F/q/contents?permanent=true", "")
		if text := log.Take(); strings.Count(text, "permanent=true") != 2 {
			t.Errorf("the log of permanent purges is:\n%s", text)
		}
	})
}

// fillWithID declares the queue q with five messages, of which the first has the ID m1.
func (s *site) fillWithID() {
	s.T.Helper()
	s.fill("q", 0, nil)
	nodetest.MustSucceed(s.T, s.ch.Publish("", "q", false, false, amqp091.Publishing{MessageId: "m1", DeliveryMode: amqp091.Persistent}))
	for _, body := range numbers(2, 5) {
		nodetest.Publish(s.T, s.ch, "q", body)
	}
}

func TestFindMessageNamesTheEntryOfTheTrash(t *testing.T) {
	for _, line := range []string{"purge_queue q", "delete_queue q", "move_messages --delete q", `set_policy small ^q$ {"max-length":2}`} {
		t.Run(strings.Fields(line)[0], func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fillWithID()
				id := s.remove(line)
				nodetest.PassTime(t, 15*time.Second)
				s.wantOutput("find_message m1", "from q. To bring them back: warren ctl undo "+id)

				s.addUser("stranger", "monitoring", "^$ ^$ ^other$")
				if o := s.ctlAs("stranger", "find_message --vhost=/ m1"); strings.Contains(o.String(), id) {
					t.Errorf("a user who may not read the queue got %v", o)
				}

				s.ctl("set_trash_retention 0")
				if o := s.ctl("find_message m1"); strings.Contains(o.String(), "trash") {
					t.Errorf("without a trash, the command printed %v", o)
				}
			})
		})
	}
}

func TestUndoOfAPolicyThatHasDroppedNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 1, nil)
		id := s.remove(`set_policy small ^q$ {"max-length":2}`)
		s.wantRefusal("", "undo "+id, "has removed nothing")
	})
}

func TestFindMessageNamesTheEntryOfUnrecordedMessages(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 1500, nil)
		id := s.remove("delete_queue q")
		nodetest.PassTime(t, 15*time.Second)
		s.wantOutput("find_message m1", "No record was kept", "warren ctl undo "+id)

		s.ctl("undo " + id)
		if o := s.ctl("find_message m1"); strings.Contains(o.String(), id) {
			t.Errorf("after the undo, the command printed %v", o)
		}
	})
}
