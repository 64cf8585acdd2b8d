package management

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/timeline"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

// repeatOnNewChannels calls f every 3 s, for 15 s.
func repeatOnNewChannels(t *testing.T, n *nodetest.Node, f func(*amqp091.Channel)) {
	c := n.Dial("failing")
	for range 6 {
		f(client.Open(t, c))
		nodetest.PassTime(t, 3*time.Second)
	}
}

func TestDoctorWarnsOfFailingClientUntilItIsCorrected(t *testing.T) {
	for want, fail := range map[string]func(*amqp091.Channel){
		"queue.declare by guest has failed 6 times: inequivalent arg 'x-message-ttl' for queue 'q'": func(ch *amqp091.Channel) {
			_, _ = ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-message-ttl": 5})
		},
		"6 publishes of guest were refused, and may be lost: no exchange 'odrers'": func(ch *amqp091.Channel) {
			_ = ch.Publish("odrers", "", false, false, amqp091.Publishing{})
		},
	} {
		nodetest.RunSimulated(t, func(t *testing.T) {
			n := nodetest.StartSingle(t, "one")
			nodetest.Declare(t, n.Channel(), "q")
			repeatOnNewChannels(t, n, fail)

			if out, err := n.RunCtl("doctor", nil); err == nil || !strings.Contains(out, "WARNING (vhost /): "+want) {
				t.Errorf("doctor = %v, %s", err, out)
			}
			if line := expectEvent(t, n, "by guest failed (6 times)"); !strings.Contains(line, "warning") {
				t.Errorf("the timeline says: %s", line)
			}
			if out, _ := n.RunCtl("why", nil); strings.Contains(out, "guest") {
				t.Errorf("an error that is no refusal is listed as one: %s", out)
			}

			nodetest.PassTime(t, 70*time.Second)
			n.ExpectCtl("All is well", "doctor")
		})
	}
}

func TestErrorsThatAnswerQuestionsAreNoIncidents(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		leader := n.Channel()
		_, err := leader.QueueDeclare("lock", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.Declare(t, leader, "jobs")
		_, err = leader.Consume("jobs", "", false, true, false, false, nil)
		nodetest.MustSucceed(t, err)

		for _, ask := range []func(*amqp091.Channel){
			func(ch *amqp091.Channel) { _, _ = ch.QueueDeclarePassive("absent", false, false, false, false, nil) },
			func(ch *amqp091.Channel) { _, _ = ch.QueueDeclare("lock", false, false, true, false, nil) },
			func(ch *amqp091.Channel) { _, _ = ch.Consume("jobs", "", false, true, false, false, nil) },
			func(ch *amqp091.Channel) { _, _ = ch.QueueDelete("jobs", true, false, false) },
		} {
			repeatOnNewChannels(t, n, ask)
			n.ExpectCtl("All is well", "doctor")
		}

		all, _ := n.RunCtl("timeline", nil)
		incidents, _ := n.RunCtl("timeline", map[string]string{"incidents": "true"})
		if strings.Count(all, "(6 times)") != 4 || strings.Contains(incidents, "guest") {
			t.Errorf("events:\n%sincidents:\n%s", all, incidents)
		}
	})
}

func TestErrorsOfClientsAreOnlyForAdministrators(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		n.ExpectCtl("", "add_vhost", "other")
		_, err := n.RunCtl("set_permissions", map[string]string{"vhost": "other"}, "guest", ".*", ".*", ".*")
		nodetest.MustSucceed(t, err)

		sees := map[string]string{
			"administrator": "in-default in-other", "administrator:/": "in-default", "monitoring": "", "management": "", "restricted-management": "",
		}
		for range 6 {
			_, _ = n.TryDial("hunter2:ann")
			for vhost, exchange := range map[string]string{"/": "in-default", "other": "in-other"} {
				c, err := n.ConnectAs("guest:guest", vhost)
				nodetest.MustSucceed(t, err)
				_ = client.Open(t, c).Publish(exchange, "", false, false, amqp091.Publishing{MessageId: "id"})
				nodetest.PassTime(t, 2*time.Second)
				c.Close()
			}
		}

		n.ExpectCtl("", "add_user", "ann", "ann-secret")
		n.ExpectCtl("", "set_permissions", "ann", ".*", ".*", ".*")
		_, err = n.RunCtl("set_permissions", map[string]string{"vhost": "other"}, "ann", ".*", ".*", ".*")
		nodetest.MustSucceed(t, err)

		expectNames := func(tag, want string) {
			t.Helper()
			n.ExpectCtl("", "set_user_tags", "ann", tag)
			for _, path := range []string{"timeline", "findings", "find-message?id=id"} {
				code, response := n.RequestAs("ann", "GET", "/api/warren/"+path, "")
				for _, name := range []string{"hunter2", "in-default", "in-other"} {
					isShown := strings.Contains(want, name)
					if code != http.StatusOK || strings.Contains(response, name) != isShown {
						t.Errorf("%s as %s = %d; %s must be shown: %v", path, tag, code, name, isShown)
					}
				}
			}
		}
		for tag, want := range sees {
			expectNames(tag, want)
		}

		n.ExpectCtl("", "delete_vhost", "/")
		n.ExpectCtl("", "add_vhost", "/")
		n.ExpectCtl("", "set_permissions", "ann", ".*", ".*", ".*")
		expectNames("administrator:/", "")
	})
}

func TestNamesInErrorsStayText(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const name = "x\u202e\x1b[2J{user}\n"
		n := nodetest.StartSingle(t, "one")
		_ = n.Channel().Publish(name, name, false, false, amqp091.Publishing{MessageId: "id", CorrelationId: name})
		_, _ = n.TryDial("x%E2%80%AE%1B:wrong")
		nodetest.PassTime(t, time.Second)

		for _, words := range [][]string{{"timeline"}, {"doctor"}, {"why"}, {"find_message", "id"}} {
			out, _ := n.RunCtl(words[0], nil, words[1:]...)
			if strings.ContainsAny(out, "\u202e\x1b") || !strings.Contains(out, `x\u202e\x1b`) {
				t.Errorf("%s prints %q", words[0], out)
			}
		}
	})
}

func TestErrorsOnSeveralNodesAreOneEventAndOutliveTheirNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		for _, n := range nodes {
			_, _ = n.TryDial("guest:wrong")
			nodetest.PassTime(t, 3*time.Second)
		}

		nodes[2].Kill()
		nodetest.PassTime(t, 10*time.Second)
		expectEvent(t, nodes[0], "A login of guest was refused (3 times)")
		if rows := nodetest.ListRows(t, nodes[0], "why"); len(rows) != 3 || rows[0]["node"] != "node3" {
			t.Errorf("the refusals are %v, want one of each node", rows)
		}
	})
}

func TestFindMessageListsAllRecords(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const count = timeline.PageMax + 500
		_, nodes := nodetest.StartOnOwnHosts(t, 2)
		channels := []*amqp091.Channel{nodes[0].Channel(), nodes[1].Channel()}
		for i := range count {
			nodetest.MustSucceed(t, channels[i%2].Publish("amq.direct", "nowhere", false, false, amqp091.Publishing{MessageId: fmt.Sprint("ORDER-", i)}))
		}
		publishWithID(t, channels[0], "amq.fanout", "", "ORDER-of-another-exchange")
		nodetest.PassTime(t, 3*time.Second)

		for limit, want := range map[string]int{"": timeline.MatchesMax, "5200": 5200, "all": count} {
			out, err := nodes[0].RunCtl("find_message", map[string]string{"exchange": "amq.direct", "limit": limit})
			ids := map[string]bool{}
			for _, id := range regexp.MustCompile(`ORDER-\d+`).FindAllString(out, -1) {
				ids[id] = true
			}
			if err != nil || len(ids) != want || strings.Count(out, "ORDER-") != want {
				t.Errorf("--limit %s lists %d IDs in %d rows (%v), want %d", limit, len(ids), strings.Count(out, "ORDER-"), err, want)
			}
		}
	})
}

func TestDefaultTimelineOmitsRoutineOfTemporaryQueues(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		for i := range 4 {
			c := n.Dial("requester")
			ch, name := client.Open(t, c), fmt.Sprint("reply-", i)
			_, err := ch.QueueDeclare(name, false, i%2 == 0, i/2 == 0 || i == 3, false, nil)
			nodetest.MustSucceed(t, err)
			nodetest.MustSucceed(t, ch.QueueBind(name, name, "amq.direct", false, nil))
			nodetest.ConsumeWithPrefetch(t, ch, name, 1)
			nodetest.MustSucceed(t, c.Close())
		}
		nodetest.PassTime(t, 20*time.Second)

		if out, _ := n.RunCtl("timeline", nil); strings.Contains(out, "reply-") {
			t.Errorf("the default timeline has temporary queues:\n%s", out)
		}
		for option, value := range map[string]string{"temporary": "true", "queue": "reply-2", "kind": "queue_deleted,consumers"} {
			if out, _ := n.RunCtl("timeline", map[string]string{option: value}); !strings.Contains(out, "reply-2") {
				t.Errorf("--%s omits the temporary queue:\n%s", option, out)
			}
		}
	})
}

func TestOnlyOutageOfAllNodesIsShownAsOne(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := make([]*nodetest.Node, 3)
		for i, cfg := range nodetest.BootstrapConfigs(t, "a", "b", "c") {
			nodes[i] = nodetest.Start(t, cfg)
		}
		nodetest.Declare(t, nodes[0].AwaitReady().Channel(), "q")

		for i, n := range nodes {
			cfg := n.AwaitReady().RestartConfig()
			n.Stop()
			nodes[i] = nodetest.Start(t, cfg).AwaitReady()
		}
		nodetest.PassTime(t, time.Minute)
		if out, _ := nodes[0].RunCtl("timeline", nil); strings.Contains(out, "All nodes") {
			t.Fatalf("a rolling restart is shown as an outage:\n%s", out)
		}

		for _, n := range nodes {
			n.Stop()
		}
		nodetest.PassTime(t, 10*time.Minute)
		for i, n := range nodes[:2] { // the third stays away
			nodes[i] = nodetest.Start(t, *n.Config)
		}
		nodes[0].AwaitReady()
		nodetest.PassTime(t, 20*time.Second)

		out, _ := nodes[0].RunCtl("timeline", map[string]string{"queue": "q"})
		if len(regexp.MustCompile(`10m\d+s +notice +All nodes were down`).FindAllString(out, -1)) != 1 {
			t.Errorf("the timeline of the queue lacks the outage:\n%s", out)
		}
	})
}

func TestFailingLoginCanBeAccepted(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		repeatOnNewChannels(t, n, func(*amqp091.Channel) { _, _ = n.TryDial("guest:wrong") })
		out, err := n.RunCtl("doctor", nil)
		command := regexp.MustCompile(`accept_finding --for 1w client_errors --global (guest/login/\w+)`).FindStringSubmatch(out)
		if err == nil || command == nil {
			t.Fatalf("doctor = %v, %s", err, out)
		}

		_, err = n.RunCtl("accept_finding", map[string]string{"global": "true"}, "client_errors", command[1])
		nodetest.MustSucceed(t, err)
		n.ExpectCtl("All is well", "doctor")
		if line := expectEvent(t, n, "A login of guest was refused"); !strings.Contains(line, "notice") {
			t.Errorf("the timeline says: %s", line)
		}

		_ = n.Channel().Publish("", "q", false, false, amqp091.Publishing{Expiration: "soon"})
		nodetest.PassTime(t, time.Second)
		wantCtl(t, n, false, "doctor", nil, "WARNING (vhost /): 1 publish of guest was refused")
	})
}

func TestRefusedMessageNeedsPermissionForItsExchange(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		n.ExpectCtl("", "add_user", "ann", "ann-secret")
		n.ExpectCtl("", "set_user_tags", "ann", "administrator:/")
		n.ExpectCtl("", "set_permissions", "ann", "^$", "^writable", "^readable")
		for _, exchange := range []string{"writable", "readable", "hidden"} {
			_ = n.Channel().Publish(exchange, "", false, false, amqp091.Publishing{MessageId: "id"})
		}
		nodetest.PassTime(t, time.Second)

		_, found := n.RequestAs("ann", "GET", "/api/warren/find-message?id=id", "")
		if !strings.Contains(found, "writable") || !strings.Contains(found, "readable") || strings.Contains(found, "hidden") {
			t.Errorf("ann finds %s", found)
		}
	})
}
