package management

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/broker/shard"
	"warren/management/timeline"
	"warren/node/nodetest"
)

func publishWithID(t *testing.T, ch *amqp091.Channel, exchange, key, id string) {
	t.Helper()
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{MessageId: id, CorrelationId: "re-" + id})
	nodetest.MustSucceed(t, err)
	confirm.Wait()
}

// expectEvent fails unless the timeline has exactly one line with a text, and returns that line.
func expectEvent(t *testing.T, n *nodetest.Node, text string) string {
	t.Helper()
	out, err := n.RunCtl("timeline", nil)
	for line := range strings.Lines(out) {
		if strings.Contains(line, text) && strings.Count(out, text) == 1 {
			return line
		}
	}
	t.Errorf("the timeline (%v) does not have %q once:\n%s", err, text, out)
	return ""
}

func TestFindMessageTellsEachFateAfterRestart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch := n.Channel()
		fates := []struct {
			queue string
			args  amqp091.Table
			want  string
		}{
			{"ttl", amqp091.Table{"x-message-ttl": 10}, "1 message expired in queue ttl"},
			{"short", amqp091.Table{"x-max-length": 0}, "short dropped 1 message at its length limit"},
			{"full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"}, "full refused 1 message"},
			{"typo", amqp091.Table{"x-message-ttl": 10, "x-dead-letter-exchange": "none"}, "typo lost 1 dead letter:"},
			{"rejected", nil, "Consumers of rejected rejected 1 message"},
			{"purged", nil, "purged or deleted from queue purged"},
		}
		for _, f := range fates {
			nodetest.DeclareWithArgs(t, ch, f.queue, f.args)
			publishWithID(t, ch, "", f.queue, f.queue)
		}
		nodetest.Declare(t, ch, "work")
		publishWithID(t, ch, "", "work", "job")
		publishWithID(t, ch, "", "work", "job-2")
		publishWithID(t, ch, "amq.direct", "nowhere", "astray")
		nodetest.GetBody(t, ch, "work")
		d, _, err := ch.Get("rejected", false)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, d.Reject(false))
		n.ExpectCtl("", "purge_queue", "purged")
		nodetest.PassTime(t, 3*time.Second)
		cfg := n.RestartConfig()
		n.Stop()
		n = nodetest.Start(t, cfg).AwaitReady()

		for _, f := range fates {
			n.ExpectCtl(f.want, "find_message", f.queue)
			n.ExpectCtl(f.want, "find_message", "re-"+f.queue)
			expectEvent(t, n, f.want)
		}
		n.ExpectCtl("exchange=amq.direct routing_key=nowhere", "find_message", "astray")
		n.ExpectCtl("ready in queue work", "find_message", "job-2")
		n.ExpectCtl("No message matches", "find_message", "job")
		expectEvent(t, n, "queue.purge purged")
		expectEvent(t, n, "one was shut down")
	})
}

func TestFindMessageReadsDroppedHeadFromDisk(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Tuning.Limits.BodyMemoryBytes = 256 << 10
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		nodetest.Declare(t, ch, "long")
		for i := range 200 {
			publishWithID(t, ch, "", "long", fmt.Sprint("id-", i))
			nodetest.Publish(t, ch, "long", strings.Repeat("x", 10_000))
		}
		nodetest.PassTime(t, 3*time.Second)
		n.ExpectCtl("", "set_policy", "limit", "long", `{"max-length": 350}`)
		nodetest.PassTime(t, 3*time.Second)
		n.ExpectCtl("at its length limit", "find_message", "id-20")
	})
}

func TestTimelineOutlivesItsNodesAndTheMajority(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		publishWithID(t, nodes[2].Channel(), "amq.direct", "nowhere", "astray")
		nodes[0].ExpectCtl("routing_key=nowhere", "find_message", "astray")
		nodetest.PassTime(t, 12*time.Second)
		nodes[2].Kill()
		nodetest.PassTime(t, 15*time.Second)
		_, body := nodes[0].HTTPCall(http.MethodGet, "/api/warren/find-message?id=astray", "guest")
		if !strings.Contains(string(body), "The records of "+nodes[2].Config.Name+" are missing") {
			t.Errorf("the search does not name the lost node: %s", body)
		}
		nodes[1].Kill()
		nodetest.PassTime(t, 15*time.Second)
		expectEvent(t, nodes[0], "amq.direct dropped 1 message")
		expectEvent(t, nodes[0], nodes[2].Config.Name+" was unreachable")
		expectEvent(t, nodes[0], "ongoing  critical  "+nodes[0].Config.Name+" could not reach a majority")
	})
}

func TestTimelineShowsFindingsAndLivesOfQueues(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithPausedQueue(t, "one")
		ch := n.Channel()
		nodetest.DeclareWithArgs(t, ch, "brief", amqp091.Table{"x-expires": 1000})
		nodetest.ConsumeWithPrefetch(t, ch, "brief", 1)
		nodetest.MustSucceed(t, ch.Close())
		nodetest.PassTime(t, 25*time.Second)
		expectEvent(t, n, "brief lost its last consumer")
		expectEvent(t, n, "brief deleted itself")
		during := expectEvent(t, n, "q has been paused")
		n.ExpectCtl("", "resume_queue", "q")
		nodetest.PassTime(t, 25*time.Second)
		after := expectEvent(t, n, "q has been paused")
		if !strings.Contains(during, "ongoing") || strings.Contains(after, "ongoing") {
			t.Errorf("during the pause: %safter it: %s", during, after)
		}
	})
}

func TestHistoryHonoursPermissions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch := n.Channel()
		for _, q := range []string{"readable", "writable", "hidden"} {
			nodetest.DeclareWithArgs(t, ch, q, amqp091.Table{"x-max-length": 1})
			publishWithID(t, ch, "", q, "id")
			publishWithID(t, ch, "", q, "id")
			publishWithID(t, ch, "", q+"-typo", "id")
		}
		n.ExpectCtl("", "add_user", "ann", "ann-secret")
		n.ExpectCtl("", "set_user_tags", "ann", "restricted-management")
		n.ExpectCtl("", "set_permissions", "ann", "^$", "^writable", "^readable")
		nodetest.PassTime(t, 3*time.Second)
		expectNames := func(method, path, body, want string) {
			t.Helper()
			code, response := n.RequestAs("ann", method, "/api/warren/"+path, body)
			for _, q := range []string{"readable", "writable", "hidden"} {
				if code != http.StatusOK || strings.Contains(response, q) != strings.Contains(want, q) {
					t.Fatalf("%s = %d %s, want the names %q", path, code, response, want)
				}
			}
		}
		expectNames("GET", "timeline", "", "readable writable")
		expectNames("GET", "find-message?id=id", "", "readable writable")
		expectNames("POST", "control", `{"verb":"find_message","vhost":"/","args":["id"]}`, "readable writable")
		_, response := n.RequestAs("ann", "GET", "/api/warren/find-message?id=id", "")
		if matches, caveats, _ := strings.Cut(response, `"caveats"`); strings.Contains(matches, "writable") || !strings.Contains(caveats, "lack the read permission: writable") {
			t.Errorf("find-message = %s, want writable only as a queue that was not searched", response)
		}

		n.ExpectCtl("", "delete_vhost", "/")
		n.ExpectCtl("", "add_vhost", "/")
		n.ExpectCtl("", "set_permissions", "ann", ".*", ".*", ".*")
		nodetest.PassTime(t, 3*time.Second)
		expectNames("GET", "timeline", "", "")
		expectNames("GET", "find-message?id=id", "", "")
	})
}

func TestSearchDoesNotRevealHowMuchHiddenQueueDropped(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch := n.Channel()
		nodetest.DeclareWithArgs(t, ch, "hidden", amqp091.Table{"x-max-length": 0})
		for range timeline.MatchesMax + 10 {
			publishWithID(t, ch, "", "hidden", "id")
		}
		n.ExpectCtl("", "add_user", "ann", "ann-secret")
		n.ExpectCtl("", "set_user_tags", "ann", "restricted-management")
		expectCaveat := func(read string, want bool) {
			t.Helper()
			n.ExpectCtl("", "set_permissions", "ann", "^$", "^$", read)
			code, body := n.RequestAs("ann", "GET", "/api/warren/find-message?queue=hidden", "")
			if code != http.StatusOK || strings.Contains(body, "More messages") != want {
				t.Errorf("got %d %.300s, want a caveat: %v", code, body, want)
			}
		}
		expectCaveat(".*", true)
		expectCaveat("^other", false)
		n.ExpectCtl("", "delete_vhost", "/")
		n.ExpectCtl("", "add_vhost", "/")
		expectCaveat(".*", false)
	})
}

func expectSearchToSay(t *testing.T, n *nodetest.Node, want string) {
	t.Helper()
	_, body := n.HTTPCall(http.MethodGet, "/api/warren/find-message?id=id", "guest")
	if !strings.Contains(string(body), want) {
		t.Errorf("the search does not say %q: %s", want, body)
	}
}

func TestSearchNamesStreamsAndDelayedExchanges(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch := n.Channel()
		n.DeclareStream("events", amqp091.Table{})
		for _, name := range []string{"empty", "later"} {
			nodetest.MustSucceed(t, ch.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
		}
		nodetest.MustSucceed(t, ch.Publish("later", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": int32(3_600_000)}}))
		nodetest.PassTime(t, time.Second)
		cfg := n.RestartConfig()
		n.Stop()
		expectSearchToSay(t, nodetest.Start(t, cfg).AwaitReady(), "are not searched: events, later.")
	})
}

func TestLargeBodyIsNotReadForItsRecord(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Tuning.Limits.BodyMemoryBytes = 256 << 10
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		nodetest.Declare(t, ch, "videos")
		nodetest.Publish(t, ch, "videos", strings.Repeat("x", 5<<20))
		nodetest.PassTime(t, 3*time.Second)
		n.ExpectCtl("", "purge_queue", "videos")
		expectSearchToSay(t, n, "No record was kept of 1 message from videos.")
	})
}

func TestRankingOfBacklogsSkipsEmptyQueues(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch := n.Channel()
		for _, q := range []string{"drained", "full"} {
			nodetest.Declare(t, ch, q)
			publishWithID(t, ch, "", q, "id")
		}
		nodetest.GetBody(t, ch, "drained")
		nodetest.PassTime(t, time.Second)
		var visited []string
		n.Broker.EachNonEmptyQueue(10, func(q *shard.QueueStats) { visited = append(visited, n.Broker.View().QueueByID(q.ID).Name) })
		if fmt.Sprint(visited) != "[full]" {
			t.Errorf("visited %v, want [full]", visited)
		}
	})
}

func TestDeadLetterCycleIsCalledCycle(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch := n.Channel()
		for queue, next := range map[string]string{"retry": "wait", "wait": "jobs", "jobs": "retry"} {
			nodetest.DeclareWithArgs(t, ch, queue, amqp091.Table{"x-message-ttl": 200, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": next})
		}
		publishWithID(t, ch, "", "retry", "circling")

		// This queue loses two dead letters at once, of which only one has a binding.
		nodetest.DeclareWithArgs(t, ch, "both", amqp091.Table{"x-message-ttl": 200, "x-dead-letter-exchange": "amq.direct"})
		nodetest.MustSucceed(t, ch.QueueBind("both", "back", "amq.direct", false, nil))
		publishWithID(t, ch, "amq.direct", "back", "returning")
		publishWithID(t, ch, "", "both", "unbound")
		nodetest.PassTime(t, 5*time.Second)

		if line := expectEvent(t, n, "jobs dropped 1 dead letter to end a cycle"); !strings.Contains(line, "[retry → wait → jobs → retry]") {
			t.Errorf("the timeline says: %s", line)
		}
		n.ExpectCtl("to end a cycle", "find_message", "circling")
		n.ExpectCtl("to end a cycle", "find_message", "returning")
		n.ExpectCtl("had no matching binding", "find_message", "unbound")
		if out, err := n.RunCtl("doctor", nil); err == nil || !strings.Contains(out, "jobs has recently dropped 1 dead letter to end a cycle") {
			t.Errorf("doctor = %v, %s", err, out)
		}
	})
}
