package undo

import (
	"path/filepath"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func TestMoveStopsWhereItsDestinationWouldDropMessages(t *testing.T) {
	for name, args := range map[string]amqp091.Table{"length": {"x-max-length": 5}, "bytes": {"x-max-length-bytes": 5}, "dead letters": {"x-max-length": 5, "x-dead-letter-exchange": "amq.fanout"}} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("from", 9, nil)
				s.fill("to", 0, args)

				s.wantRefusal("", "move_messages --to-queue=to from", "5 messages processed, 4 remain")
				s.wantBodies("to", numbers(1, 5))
				s.wantBodies("from", numbers(6, 9))
			})
		})
	}
}

func TestMoveRefusesAShortTTLThatDropsMessages(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("from", 2, nil)
		s.fill("short", 0, amqp091.Table{"x-message-ttl": 60_000})
		s.fill("long", 0, amqp091.Table{"x-message-ttl": 86_400_000})
		s.fill("delay", 0, amqp091.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "amq.fanout"})

		s.wantRefusal("", "move_messages --to-queue=short from", "the message TTL of 1m0s of queue 'short'")
		s.wantOutput("move_messages --to-queue=long from", "2 messages processed")
		s.wantOutput("move_messages --to-queue=delay long", "2 messages processed")
	})
}

func TestRestoredMessagesKeepALongerTTL(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 2, amqp091.Table{"x-message-ttl": 3_600_000})
		path := s.backUp()
		s.ctl("delete_queue --permanent jobs")
		s.fill("jobs", 0, amqp091.Table{"x-message-ttl": 500})

		s.ctl("restore " + path)
		nodetest.PassTime(t, time.Minute)
		s.wantBodies("jobs", numbers(1, 2))
	})
}

func TestUndoRefusesToExceedAQuota(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		nodetest.DeclareFilledQueue(t, s.ch, "jobs", nil, 100, 20<<10)
		id := s.remove("purge_queue jobs")
		s.ctl(`set_vhost_limits {"max-bytes":1048576}`)
		nodetest.PassTime(t, 2*time.Second)

		s.wantRefusal("", "undo "+id, "the limit max-bytes of vhost '/'")
	})
}

func (s *site) backUp() (path string) {
	path = filepath.Join(s.T.TempDir(), "all.backup")
	s.ctl("backup --rate=0 " + path)
	return path
}

func TestRestoreAfterAnUndoDoublesNothing(t *testing.T) {
	for _, removal := range []string{"purge_queue jobs", "delete_queue jobs"} {
		t.Run(removal, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("jobs", 5000, nil)
				path := s.backUp()
				s.ctl("undo " + s.remove(removal))
				_, _, err := s.ch.Get("jobs", true)
				nodetest.MustSucceed(t, err)

				s.wantOutput("restore "+path, "1 messages restored", "4999 messages skipped")
				s.wantBodies("jobs", numbers(2, 5000), numbers(1, 1))
			})
		})
	}
}

func TestBackupKeepsTheOrderOfAnUndo(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 2, nil)
		id := s.remove("purge_queue jobs")
		s.send("jobs", amqp091.Publishing{}, "3")
		s.ctl("undo " + id)

		path := s.backUp()
		s.ctl("delete_queue --permanent jobs")
		s.ctl("restore " + path)
		s.wantBodies("jobs", numbers(1, 3))
	})
}

func TestRestoreRefusesToOverflowAQueue(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("jobs", 3, amqp091.Table{"x-max-length": 3})
		path := s.backUp()
		s.take("jobs")
		s.send("jobs", amqp091.Publishing{}, "newer")

		s.wantRefusal("", "restore "+path, "max-length 3 of queue 'jobs' would drop 1 of 4")
		s.wantBodies("jobs", []string{"newer"}, numbers(1, 2))

		s.send("jobs", amqp091.Publishing{}, "1", "2")
		s.wantOutput("restore "+path, "1 messages restored; 2 skipped as already restored")
		s.wantOutput("restore "+path, "3 skipped as already restored")
		s.wantBodies("jobs", numbers(1, 3))
	})
}
