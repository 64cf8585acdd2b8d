package undo

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/frontend/mqtt/wire"
	"warren/node/nodetest"
)

// The hint of each command names an entry that brings the messages back.
func TestRemovalsByCtlAreUndone(t *testing.T) {
	for _, tt := range []struct {
		line, what string
		messages   int
	}{
		{"purge_queue q", "purge", 5},
		{"delete_queue q", "deleted_queue", 5},
		{"delete_queue --if-unused q", "deleted_queue", 5},
		{"move_messages --delete --positions=1,2 q", "deleted_messages", 2},
	} {
		t.Run(tt.line, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("q", 5, nil)
				id := s.remove(tt.line)

				want := row{ID: id, What: tt.what, VHost: "/", Name: "q", Who: "warren-ctl", Messages: tt.messages, Bytes: tt.messages}
				if got := s.awaitEntry(tt.messages); got != want {
					t.Errorf("the entry is %+v, want %+v", got, want)
				}

				s.wantOutput("undo --dry-run "+id, fmt.Sprintf("Would bring back %d messages", tt.messages))
				s.wantEntries("", id)

				s.wantOutput("undo "+id, fmt.Sprintf("Brought back %d messages", tt.messages))
				s.wantRefusal("", "undo "+id, "no entry")
				s.wantBodies("q", numbers(1, 5))
			})
		})
	}
}

func limitFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "staging.json")
	policy := `{"policies":[{"vhost":"/","name":"small","pattern":"^q$","apply-to":"queues","definition":{"max-length":2}}]}`
	nodetest.MustSucceed(t, os.WriteFile(path, []byte(policy), 0o600))
	return path
}

func TestDropsOfAPolicyReturnOnceItIsLifted(t *testing.T) {
	path := limitFile(t)
	for _, tt := range []struct{ set, clear string }{
		{`set_policy small ^q$ {"max-length":2}`, "clear_policy small"},
		{`set_operator_policy small ^q$ {"max-length":2}`, "clear_operator_policy small"},
		{"import_definitions " + path, "clear_policy small"},
	} {
		t.Run(strings.Fields(tt.set)[0], func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("q", 5, nil)
				id := s.remove(tt.set)
				if e := s.awaitEntry(3); e.ID != id || e.What != "policy" || e.Name != "small" || e.Who != "warren-ctl" {
					t.Errorf("the entry is %+v, and the hint has named %s", e, id)
				}

				s.wantRefusal("", "undo "+id, "max-length 2")
				s.ctl(tt.clear)
				s.ctl("undo " + id)
				s.wantBodies("q", numbers(1, 5))
			})
		})
	}
}

func TestAutomaticDeletionsAreUndone(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("idle", 3, amqp091.Table{"x-expires": int32(60_000)})
		nodetest.PassTime(t, 70*time.Second)
		s.ctl("undo " + s.awaitEntry(3).ID)
		s.wantBodies("idle", numbers(1, 3))

		_, err := s.ch.QueueDeclare("auto", true, true, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.Publish(t, s.ch, "auto", "1")
		worker := s.Channel()
		<-nodetest.ConsumeWithPrefetch(t, worker, "auto", 1)
		nodetest.MustSucceed(t, worker.Close())

		e := s.awaitEntry(1)
		if e.What != "auto_deleted_queue" || e.Who != "" {
			t.Errorf("the entry is %+v", e)
		}
		s.ctl("undo " + e.ID)
		s.wantBodies("auto", numbers(1, 1))
	})
}

func TestDeletedVHostReturnsWithItsDefinitions(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		shop := s.addVHost("shop")
		shop.fill("q", 3, nil)
		nodetest.MustSucceed(t, shop.ch.QueueBind("q", "k", "amq.direct", false, nil))
		s.ctl(`set_policy --vhost=shop cap . {"max-length":9}`)

		id := s.remove("delete_vhost shop")
		s.wantRefusal("", "undo --vhost=/ "+id, "is in vhost 'shop'")
		s.wantOutput("undo "+id, "Recreated 1 vhost, 1 queue, 1 binding, 1 policy, 1 permission.", "3 messages")
		s.in("shop").wantBodies("q", numbers(1, 3))
	})
}

func TestSuperStreamReturnsAsOneEntry(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl("add_super_stream --partitions=2 s")
		nodetest.Publish(t, s.ch, "s-1", "1")

		s.wantOutput("undo "+s.remove("delete_super_stream s"), "Recreated 1 exchange, 2 queues, 2 bindings.", "1 message")
		s.ctl("delete_super_stream --permanent s")
		s.wantEntries("")
	})
}

func TestUndoToAnotherQueueRecreatesNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 3, nil)
		s.fill("other", 0, nil)
		id := s.remove("delete_queue q")

		s.wantRefusal("", "undo --to= "+id, "must name a queue")
		s.wantRefusal("", "undo --to=none "+id, "no queue 'none'")
		s.ctl("undo --to=other " + id)

		s.wantBodies("other", numbers(1, 3))
		if s.Broker.View().Queue("/", "q") != nil {
			t.Error("the queue was recreated")
		}
	})
}

func TestPermanentRemovalsLeaveNothing(t *testing.T) {
	path := limitFile(t)
	for _, line := range []string{
		"purge_queue q", "delete_queue q", "delete_queue --if-unused q", "move_messages --delete q", "delete_vhost /",
		`set_policy small ^q$ {"max-length":2}`, `set_operator_policy small ^q$ {"max-length":2}`, "import_definitions " + path,
	} {
		t.Run(strings.Fields(line)[0], func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.fill("q", 5, nil)
				if o := s.ctl(line + " --permanent"); strings.Contains(o.notices, "undo") {
					t.Errorf("the command printed %q", o.notices)
				}

				nodetest.PassTime(t, 5*time.Second)
				s.wantEntries("")
				if s.Broker.View().Queue("/", "q") != nil && len(s.take("q")) > 2 {
					t.Error("the messages were not removed")
				}
			})
		})
	}
}

func TestClearedPolicyLetsAStricterOneDropIntoTheTrash(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl(`set_policy small . {"max-length":2}`)
		for _, options := range []string{"--permanent", ""} {
			s.ctl(`set_policy --priority=1 large . {"max-length":100}`)
			s.fill("q", 5, nil)
			s.ctl("clear_policy large " + options)
			nodetest.PassTime(t, 5*time.Second)
			s.wantBodies("q", numbers(4, 5))
		}
		s.awaitEntry(3)
	})
}

func TestCancelledDelayedMessageIsKeptUnlessPermanent(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.request("guest", 201, "PUT", "/api/exchanges/%2F/x", `{"type":"x-delayed-message","durable":true,"arguments":{"x-delayed-type":"fanout"}}`)
		s.fill("q", 0, nil)
		nodetest.MustSucceed(t, s.ch.QueueBind("q", "", "x", false, nil))
		for _, body := range numbers(1, 2) {
			s.request("guest", 200, "POST", "/api/exchanges/%2F/x/publish",
				`{"routing_key":"","properties":{"headers":{"x-delay":60000}},"payload":"`+body+`","payload_encoding":"string"}`)
		}

		s.ctl("cancel_delayed_message --permanent x 1")
		id := s.remove("cancel_delayed_message x 2")
		s.wantEntries("", id)

		s.addUser("consumer", "management", "^$ ^$ .*")
		s.wantRefusal("consumer", "empty_trash "+id, "write access to exchange 'x'")

		s.ctl("undo " + id)
		nodetest.PassTime(t, 61*time.Second)
		s.wantBodies("q", numbers(2, 2))
	})
}

func TestDeletedMQTTSessionIsKeptUnlessPermanent(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for _, id := range []string{"erased", "kept"} {
			c := nodetest.MustConnectMQTT(t, s.DialMQTT(), nodetest.PersistentConnect(id, "guest", "guest"))
			nodetest.ExchangeMQTT[*wire.Suback](t, c, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "a", QoS: 1}}})
			c.Conn.Close()
		}

		s.ctl("delete_mqtt_session --permanent erased")
		s.ctl("delete_mqtt_session kept")
		if e := s.awaitEntry(0); !strings.Contains(e.Name, "kept") || e.Who != "warren-ctl" {
			t.Errorf("the entry is %+v", e)
		}
	})
}

func TestEmptyTrash(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addVHost("shop").fill("q", 1, nil)
		s.fill("a", 2, nil)
		s.fill("b", 3, nil)
		inShop, a, b := s.remove("purge_queue --vhost=shop q"), s.remove("purge_queue a"), s.remove("delete_queue b")

		s.wantRefusal("", "empty_trash xyz", "not the ID")
		s.wantEntries("", inShop, a, b)
		s.wantOutput("empty_trash "+a, "Erased 1 entry with 2 messages")
		s.wantEntries("", inShop, b)
		s.ctl("empty_trash --vhost=/")
		s.wantEntries("", inShop)
		s.ctl("empty_trash")
		s.wantEntries("")
		s.wantRefusal("", "undo "+b, "no entry")
	})
}

func TestRetention(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.wantOutput("list_trash", "for 24h")
		for given, shown := range map[string]string{"7D": "7D", "2d": "2D", "1h30m": "90m"} {
			s.ctl("set_trash_retention " + given)
			s.wantOutput("list_trash", "for "+shown)
		}
		for _, invalid := range []string{"24", "-1h", "soon", "1ms", "11Y", "99999999999999999999D"} {
			s.wantRefusal("", "set_trash_retention "+invalid, "the retention")
		}

		s.fill("q", 1, nil)
		s.remove("purge_queue q")
		s.ctl("set_trash_retention 0")
		s.wantOutput("list_trash", "set_trash_retention 24h")
		if o := s.ctl("delete_queue q"); o.notices != "" {
			t.Errorf("a deletion without a trash printed %q", o.notices)
		}

		s.ctl("set_trash_retention 24h")
		s.wantEntries("")
	})
}

func TestHintIsOnlyForPeople(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for _, option := range []string{"--quiet", "--formatter=json"} {
			s.fill("q", 1, nil)
			if o := s.ctl("purge_queue q " + option); o.notices != "" {
				t.Errorf("with %s, the command printed %q", option, o.notices)
			}
		}

		s.fill("q", 1, nil)
		if o := s.ctl("purge_queue q"); o.out != "Purging queue 'q' in vhost '/' ...\n" {
			t.Errorf("the standard output is %q", o.out)
		}
	})
}

// startBlockedUndo starts the undo of 10 messages to a queue that has room for 4, and stops waiting for it.
func startBlockedUndo(t *testing.T, s *site) (id string) {
	s.fill("q", 10, nil)
	id = s.remove("purge_queue q")
	s.ctl(`set_policy full ^q$ {"max-length":4,"overflow":"reject-publish"}`)

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	o := s.run(ctx, "", "undo --force "+id)
	if o.err == nil || !strings.Contains(o.err.Error(), "continues by itself") || !strings.Contains(o.out, " of 10 messages have arrived") {
		t.Fatalf("the undo printed %v", o)
	}
	return id
}

func TestRepeatedUndoWaitsThroughTheLossOfTheLeader(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		s := siteOf(nodes[0])
		id := startBlockedUndo(t, s)
		nodes[1].TakeLeadership(s.Broker.View().Queue("/", "q").Group, nodes[0], nodes[2])
		nodes[1].TakeLeadership(0, nodes[0], nodes[2])

		ended := make(chan outcome, 1)
		go func() { ended <- s.run(t.Context(), "", "undo "+id) }()
		nodetest.PassTime(t, 10*time.Second)
		nodes[1].Kill()
		nodetest.PassTime(t, 10*time.Second)
		if len(ended) > 0 {
			t.Fatalf("the command has ended before the undo: %v", <-ended)
		}

		s.ctl("clear_policy full")
		if o := <-ended; o.err != nil || !strings.Contains(o.out, "Brought back") {
			t.Errorf("the undo printed %v", o)
		}
		s.wantBodies("q", numbers(1, 10))
		if changes := s.ctl("list_changes").out; strings.Count(changes, "trash.undo") != 1 {
			t.Errorf("want one audit record of the undo:\n%s", changes)
		}
	})
}

func TestUndoContinuesWithoutTheNodeThatStartedIt(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		startBlockedUndo(t, siteOf(nodes[0]))
		nodes[0].Kill()
		nodetest.PassTime(t, 10*time.Second)

		s := siteOf(nodes[1])
		s.ctl("clear_policy full")
		nodetest.Await(t, "the undo to end", func() bool { return len(s.trashOf("")) == 0 })
		s.wantBodies("q", numbers(1, 10))
	})
}

func TestWaitingUndoReportsTheDeletionOfItsDestination(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		id := startBlockedUndo(t, s)
		ended := make(chan outcome, 1)
		go func() { ended <- s.run(t.Context(), "", "undo "+id) }()
		nodetest.PassTime(t, 10*time.Second)

		s.ctl("delete_queue q")
		if o := <-ended; o.err == nil || !strings.Contains(o.err.Error(), "has stopped") {
			t.Errorf("the undo printed %v", o)
		}
	})
}
