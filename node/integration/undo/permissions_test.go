package undo

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/nodetest"
)

func TestHiddenEntryLooksMissing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addUser("outsider", "monitoring", ".* .* ^own")
		s.fill("secret", 3, nil)
		id := s.remove("purge_queue secret")
		s.ctl(`set_policy small . {"max-length":1}`) // the plan would object to it

		s.wantEntries("outsider")
		s.wantRefusal("outsider", "undo "+id, "no entry")
		s.wantRefusal("outsider", "empty_trash "+id, "no entry")
		s.request("outsider", 404, "POST", "/api/warren/trash/"+id+"/undo", "")
		s.request("outsider", 204, "DELETE", "/api/warren/trash", "")

		s.wantEntries("", id)
		if refusals, _ := s.request("guest", 200, "GET", "/api/warren/refusals", ""); !strings.Contains(refusals, id) {
			t.Errorf("the refusals are %s", refusals)
		}
	})
}

func TestEntryShowsOnlyReadableQueues(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addUser("tenant", "management", ".* .* ^own")
		s.fill("own", 3, nil)
		s.fill("secret", 9, nil)
		id := s.remove(`set_policy small . {"max-length":1}`)
		s.awaitEntry(10)
		s.ctl("clear_policy small")

		var e api.TrashEntry
		s.API("tenant").Decode(t, 200, "GET", "/api/warren/trash/"+id, nil, &e)
		if e.Messages != 2 || e.Bytes != 2 || e.QueueCount != 1 || e.Queues[0].Name != "own" || e.User != "another user" {
			t.Errorf("the tenant sees %+v", e)
		}

		for _, line := range []string{"undo " + id, "undo --to=own " + id, "empty_trash " + id} {
			if o := s.wantRefusal("tenant", line, "may not read"); strings.Contains(o.String(), "secret") {
				t.Errorf("%s names the hidden queue: %v", line, o)
			}
		}
		if o := s.ctlAs("tenant", "empty_trash"); !strings.Contains(o.notices, "still has 1 entry") {
			t.Errorf("empty_trash printed %v", o)
		}
		s.awaitEntry(10)
	})
}

func TestUndoNeedsEachPermission(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 2, amqp091.Table{"x-dead-letter-exchange": "dead"})
		s.fill("other", 0, nil)
		nodetest.MustSucceed(t, s.ch.QueueBind("q", "a.b", "amq.topic", false, nil))
		id := s.remove("delete_queue q")
		s.addUser("app", "management", "^$ ^$ ^$")

		for _, tt := range []struct{ patterns, options, reason string }{
			{".* ^(q|dead)$ .*", "", "write access to exchange 'amq.default'"},
			{"^$ .* .*", "", "configure access to queue 'q'"},
			{".* ^(q|amq.default)$ .*", "", "write access to exchange 'dead'"},
			{".* ^(dead|amq.default)$ .*", "", "write access to queue 'q'"},
			{".* .* ^q$", "", "read access to exchange 'amq.topic'"},
			{".* ^amq.default$ .*", "--to=other", "write access to queue 'other'"},
		} {
			s.ctl("set_permissions app " + tt.patterns)
			s.wantRefusal("app", "undo "+id+" "+tt.options, tt.reason)
			s.wantRefusal("app", "undo --dry-run "+id+" "+tt.options, tt.reason)
		}

		s.ctl("set_permissions app ^q$ ^(q|dead|amq.default)$ ^(q|amq.topic)$")
		s.ctl("set_topic_permissions app amq.topic .* ^c")
		s.wantRefusal("app", "undo "+id, "topic 'a.b'")
		s.request("app", 401, "POST", "/api/warren/trash/"+id+"/undo", "")
		if s.Broker.View().Queue("/", "q") != nil {
			t.Fatal("a refused undo has recreated the queue")
		}

		s.ctl("clear_topic_permissions app")
		s.ctlAs("app", "undo "+id)
		s.wantBodies("q", numbers(1, 2))
	})
}

func TestRefusalNamesNothingHiddenFromARestrictedUser(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addUser("tenant", "restricted-management", "^own ^(own|amq.default) ^own")
		s.fill("own", 1, nil)
		s.fill("secret", 0, nil)
		nodetest.MustSucceed(t, s.ch.ExchangeDeclare("secret", "fanout", true, false, false, false, nil))
		nodetest.MustSucceed(t, s.ch.QueueBind("own", "", "secret", false, nil))
		id := s.remove("delete_queue own")

		s.wantRefusal("tenant", "undo --to=secret "+id, "no queue 'secret'")
		refused := s.wantRefusal("tenant", "undo "+id, "may not see")

		nodetest.MustSucceed(t, s.ch.ExchangeDelete("secret", false, false))
		if o := s.ctlAs("tenant", "undo "+id); strings.Contains(refused.String()+o.String(), "secret") {
			t.Errorf("the tenant has read %v and %v", refused, o)
		}
	})
}

func TestErasingNeedsWhatTheRemovalNeeds(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addUser("reader", "management", "^$ ^$ .*")
		s.fill("a", 1, nil)
		s.fill("b", 1, nil)
		nodetest.MustSucceed(t, s.ch.ExchangeDeclare("x", "fanout", true, false, false, false, nil))
		s.remove("purge_queue a")
		queue := s.remove("delete_queue b")
		_, exchange := s.request("guest", 204, "DELETE", "/api/exchanges/%2F/x", "")

		s.wantRefusal("reader", "empty_trash "+queue, "configure access to queue 'b'")
		s.request("reader", 401, "DELETE", "/api/warren/trash/"+exchange, "")
		s.wantRefusal("reader", "undo "+exchange, "configure access to exchange 'x'")
		s.wantRefusal("reader", "set_trash_retention 0", "Not administrator")

		s.ctlAs("reader", "empty_trash")
		s.wantEntries("", queue, exchange)
	})
}

func TestReplayNeedsReadAndWrite(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("q", 0, keepsAcknowledged)
		s.fill("own", 0, nil)
		s.consume(numbers(1, 2))
		s.addUser("app", "management", ".* .* ^own$")
		s.wantRefusal("app", "replay q --since=1h --to=own", "read access to queue 'q'")

		s.ctl("set_permissions app .* ^$ .*")
		s.wantRefusal("app", "replay q --since=1h", "write access")
		s.request("app", 401, "POST", "/api/warren/queues/%2F/q/replay", `{"since":0}`)

		s.ctl("set_permissions app ^$ ^amq.default$ ^q$")
		s.wantRefusal("app", "replay q --since=1h --to=own", "write access to queue 'own'")
		s.ctlAs("app", "replay q --since=1h")
		s.wantBodies("q", numbers(1, 2))
		s.wantBodies("own")
	})
}

func TestNewVHostWithAnOldNameInheritsNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addVHost("shop").fill("q", 2, nil)
		purge := s.remove("purge_queue --vhost=shop q")
		s.in("shop").fill("q", 3, nil)
		deletion := s.remove("delete_vhost shop")

		shop := s.addVHost("shop")
		shop.fill("q", 0, nil)
		s.addUser("heir", "administrator:shop", ".* .* .*")
		s.ctl("set_permissions --vhost=shop heir .* .* .*")

		s.wantEntries("heir")
		for _, id := range []string{purge, deletion} {
			s.wantRefusal("heir", "undo --join-vhost "+id, "no entry")
			s.wantRefusal("heir", "empty_trash "+id, "no entry")
		}
		s.ctlAs("heir", "empty_trash --vhost=shop")

		s.wantRefusal("", "undo "+purge, "was deleted since")
		s.wantRefusal("", "undo "+deletion, "--join-vhost")
		shop.wantBodies("q")

		s.ctl("undo --join-vhost " + deletion)
		shop.wantBodies("q", numbers(1, 3))
	})
}

func TestNewUserWithAnOldNameInheritsNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addVHost("shop").fill("q", 1, nil)
		s.addUser("ann", "management", ".* .* .*")
		s.ctl("set_permissions --vhost=shop ann .* .* .*")
		s.fill("q", 1, nil)
		_, purge := s.request("ann", 204, "DELETE", "/api/queues/%2F/q/contents", "")
		s.wantEntries("ann", purge)
		deletion := s.remove("delete_vhost shop")

		s.ctl("delete_user ann")
		s.addUser("ann", "management", "^$ ^$ ^$")
		s.wantEntries("ann")
		s.wantRefusal("ann", "undo "+purge, "no entry")

		s.wantOutput("undo "+deletion, "user 'ann' was deleted since")
		if s.Broker.View().Permission("ann", "shop") != nil {
			t.Error("the new user has the permissions of the old one")
		}
	})
}

func TestChangesAndRefusalsAreAudited(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addUser("ann", "management", ".* .* .*")
		s.addUser("reader", "management", "^$ ^$ .*")
		s.fill("q", 2, keepsAcknowledged)
		id := s.remove("purge_queue q")

		s.wantRefusal("reader", "undo "+id, "refused")
		s.ctlAs("ann", "undo --dry-run "+id)
		s.ctlAs("ann", "undo "+id)
		s.take("q")
		s.consume(nil)
		s.request("ann", 200, "POST", "/api/warren/queues/%2F/q/replay", `{"since":0}`)
		s.request("ann", 204, "DELETE", "/api/warren/trash/"+s.remove("purge_queue q"), "")
		s.ctlAs("guest", "set_trash_retention 1h")

		var got []string
		for _, a := range s.Broker.View().Audits() {
			if strings.HasPrefix(a.Action, "trash.") || a.Action == "queue.replay" {
				got = append(got, a.Action+" "+a.User+" "+a.Via)
			}
		}
		for _, want := range []string{"trash.undo ann ctl", "queue.replay ann http", "trash.erase ann http", "guest ctl"} {
			if len(got) != 4 || !strings.Contains(strings.Join(got, ","), want) {
				t.Errorf("the audit records are %q, want four with %q", got, want)
			}
		}

		if refusals, _ := s.request("guest", 200, "GET", "/api/warren/refusals?user=reader", ""); !strings.Contains(refusals, "amq.default") {
			t.Errorf("the refusals are %s", refusals)
		}
	})
}

func TestNewUserWithADeletedUsersNameSeesOnlyItsOwnEntries(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.addUser("seat", "management", ".* .* .*")
		s.fill("kept", 2, amqp091.Table{"x-keep-acknowledged": "1h"})
		s.take("kept")
		s.fill("payroll", 3, nil)
		s.ctl("delete_user seat")
		earlier := s.remove("delete_queue payroll")
		nodetest.PassTime(t, time.Second)

		s.addUser("seat", "management", ".* .* .*")
		s.addUser("colleague", "management", ".* .* .*")
		nodetest.PassTime(t, time.Second)
		s.fill("own", 1, nil)
		own := s.remove("purge_queue own")

		s.wantEntries("seat", own)
		s.wantEntries("colleague", earlier, own)
		s.wantRefusal("seat", "undo "+earlier, earlier)
		s.run(t.Context(), "seat", "replay kept --since=1h")
		s.wantBodies("kept")
	})
}
