package management

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/fsm/acceptance"
	"warren/management/diagnosis"
	"warren/node/nodetest"
)

type ctlOptions = map[string]string

// loseDeadLetter makes a queue lose a message to a dead-letter exchange without bindings, which is a warning.
func loseDeadLetter(t *testing.T, n *nodetest.Node, queue string) {
	t.Helper()
	ch := n.Channel()
	nodetest.DeclareWithArgs(t, ch, queue, amqp091.Table{"x-dead-letter-exchange": "amq.direct"})
	nodetest.Publish(t, ch, queue, "text")

	d, _, err := ch.Get(queue, false)
	nodetest.MustSucceed(t, err)
	nodetest.MustSucceed(t, d.Reject(false))
	nodetest.PassTime(t, 15*time.Second)
}

// wantCtl runs a command that must print the texts, and fail or succeed.
func wantCtl(t *testing.T, n *nodetest.Node, succeeds bool, line string, options ctlOptions, texts ...string) string {
	t.Helper()
	words := strings.Split(line, " ")
	out, err := n.RunCtl(words[0], options, words[1:]...)
	out = fmt.Sprint(out, err)
	if (err == nil) != succeeds {
		t.Errorf("%s %v: %s, want success: %t", line, options, out, succeeds)
	}

	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("%s %v printed %q, want %q", line, options, out, text)
		}
	}
	return out
}

func withOneNode(t *testing.T, test func(t *testing.T, n *nodetest.Node)) {
	nodetest.RunSimulated(t, func(t *testing.T) { test(t, nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()) })
}

func TestAcceptedFindingIsListedButDoesNotCount(t *testing.T) {
	withOneNode(t, func(t *testing.T, n *nodetest.Node) {
		loseDeadLetter(t, n, "logs.a")
		wantCtl(t, n, false, "doctor", nil, "warren ctl accept_finding --for 1w messages_lost -p / logs.a\n")
		wantCtl(t, n, true, "timeline", ctlOptions{"incidents": "true"}, "logs.a")

		wantCtl(t, n, true, "accept_finding messages_lost logs.a", ctlOptions{"note": "a \u202e trial"}, "for good")
		out := wantCtl(t, n, true, "doctor", nil, "All is well", "ACCEPTED (vhost /): ", "logs.a", "Accepted by warren-ctl for good", `a \u202e trial`)
		if strings.Contains(out, "incidents") || strings.Contains(out, "\u202e") {
			t.Errorf("doctor printed %q, want neither incidents nor a control character", out)
		}
		wantCtl(t, n, true, "timeline", ctlOptions{"incidents": "true"}, "No events match")

		loseDeadLetter(t, n, "logs.ab")
		wantCtl(t, n, false, "doctor", nil, "1 thing needs attention")
		wantCtl(t, n, true, "accept_finding messages_lost", ctlOptions{"pattern": `^logs\.`, "for": "10 seconds"}, "until ")
		wantCtl(t, n, true, "doctor", nil)
		nodetest.PassTime(t, 11*time.Second)
		wantCtl(t, n, false, "doctor", nil, "1 thing needs attention")

		id := acceptance.Target{Kind: "messages_lost", VHost: "/", Object: "logs.a"}.ID()
		wantCtl(t, n, true, "list_acceptances", nil, id+"\tmessages_lost\t/\tlogs.a")
		wantCtl(t, n, true, "withdraw_acceptance "+id, nil)
		wantCtl(t, n, false, "withdraw_acceptance "+id, nil, "no acceptance has that ID")
		wantCtl(t, n, false, "doctor", nil, "2 things need attention")

		nodetest.PassTime(t, 3*time.Second)
		wantCtl(t, n, true, "list_changes", nil, "finding.accept", "finding.withdraw")
		wantCtl(t, n, true, "timeline", nil, "warren-ctl accepted findings of the kind messages_lost", `[object "logs.a", for good`, "warren-ctl withdrew")
	})
}

func TestAcceptanceHoldsOnAllNodesAndAfterRestart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		addOperator(t, nodes[0], "app", "management", ".*")
		name := nodes[2].Config.Name
		wantCtl(t, nodes[2], true, "accept_finding node_down "+name, nil)

		cfg := nodes[1].RestartConfig()
		nodes[1].Stop()
		nodes[1] = nodetest.Start(t, cfg).AwaitReady()
		nodetest.PassTime(t, 30*time.Second)
		nodes[2].Kill()
		nodetest.PassTime(t, 2*time.Minute)

		for _, n := range nodes[:2] {
			wantCtl(t, n, true, "doctor", nil, "ACCEPTED: "+name+" has been unreachable")
		}
		if report, body := findingsOf(t, nodes[0], "app"); report.Level != diagnosis.OK || strings.Contains(body, name) {
			t.Errorf("an application's operator gets %s, want no warning and no node", body)
		}
	})
}

func addOperator(t *testing.T, n *nodetest.Node, name, tag, pattern string) {
	t.Helper()
	wantCtl(t, n, true, "add_user "+name+" "+name, nil)
	wantCtl(t, n, true, "set_user_tags "+name+" "+tag, nil)
	wantCtl(t, n, true, "set_permissions "+name+strings.Repeat(" "+pattern, 3), nil)
}

func findingsOf(t *testing.T, n *nodetest.Node, user string) (report diagnosis.Report, body string) {
	t.Helper()
	got := n.API(user).Do(t, "GET", "/api/warren/findings", "")
	nodetest.MustSucceed(t, json.Unmarshal(got.Body, &report))
	return report, string(got.Body)
}

func TestAcceptanceRevealsNothingToRestrictedUsers(t *testing.T) {
	withOneNode(t, func(t *testing.T, n *nodetest.Node) {
		addOperator(t, n, "app", "restricted-management", "^own")
		addOperator(t, n, "secret-boss", "administrator:/", ".*")
		loseDeadLetter(t, n, "own")
		loseDeadLetter(t, n, "secret")
		if _, body := findingsOf(t, n, "app"); strings.Contains(body, "accept_command") {
			t.Errorf("a restricted user is offered an acceptance: %s", body)
		}

		const request = `{"kind":"messages_lost","vhost":"/","pattern":"own|secret","note":"secret"}`
		for _, c := range []struct {
			user, body string
			status     int
		}{
			{"app", request, 401},
			{"secret-boss", `{"kind":"messages_lost","pattern":"."}`, 401},
			{"secret-boss", `{"kind":"disk_alarm","vhost":"/","object":"one"}`, 401},
			{"secret-boss", request, 200},
		} {
			if got := n.API(c.user).Do(t, "POST", "/api/warren/acceptances", c.body); got.StatusCode != c.status {
				t.Errorf("%s sent %s: %d %s, want %d", c.user, c.body, got.StatusCode, got.Body, c.status)
			}
		}
		nodetest.PassTime(t, 3*time.Second)

		if report, body := findingsOf(t, n, "app"); report.Level != diagnosis.OK || len(report.Accepted) != 1 {
			t.Errorf("a restricted user gets %s, want one accepted finding", body)
		}
		for _, path := range []string{"findings", "acceptances", "timeline"} {
			if got := n.API("app").Do(t, "GET", "/api/warren/"+path, ""); got.StatusCode != 200 || strings.Contains(string(got.Body), "secret") {
				t.Errorf("a restricted user gets the %s %s", path, got.Body)
			}
		}
		if _, body := findingsOf(t, n, "secret-boss"); !strings.Contains(body, `"user":"secret-boss"`) {
			t.Errorf("the vhost's administrator gets %s, want the author", body)
		}
	})
}

func TestAcceptanceStaysInItsVHost(t *testing.T) {
	withOneNode(t, func(t *testing.T, n *nodetest.Node) {
		loseDeadLetter(t, n, "q")
		wantCtl(t, n, true, "add_vhost shop", nil)
		wantCtl(t, n, true, "accept_finding messages_lost q", ctlOptions{"vhost": "shop"})
		wantCtl(t, n, false, "doctor", nil)

		wantCtl(t, n, true, "delete_vhost shop", nil)
		wantCtl(t, n, true, "add_vhost shop", nil)
		if out := wantCtl(t, n, true, "list_acceptances", nil); strings.Contains(out, "shop") {
			t.Errorf("a new vhost has inherited an acceptance: %s", out)
		}

		wantCtl(t, n, true, "accept_finding messages_lost q", ctlOptions{"vhost": "shop", "global": "true"})
		wantCtl(t, n, true, "doctor", nil)
	})
}

func TestAcceptancesAreBounded(t *testing.T) {
	withOneNode(t, func(t *testing.T, n *nodetest.Node) {
		for i := range 100 {
			wantCtl(t, n, true, fmt.Sprint("accept_finding no_consumer q", i), ctlOptions{"for": "1min"})
		}
		wantCtl(t, n, false, "accept_finding no_consumer more", nil, "replace them with a pattern")
		wantCtl(t, n, true, "accept_finding no_consumer q0", nil)

		nodetest.PassTime(t, 2*time.Minute)
		wantCtl(t, n, true, "accept_finding no_consumer more", nil)
		if stored := acceptance.Stored(n.Broker.View()); len(stored) != 2 {
			t.Errorf("%d acceptances are stored, want only the 2 in force", len(stored))
		}
		if out := wantCtl(t, n, true, "list_changes", nil); strings.Contains(out, "finding.withdraw") {
			t.Errorf("an expiry is audited as a withdrawal: %s", out)
		}
	})
}

func TestInvalidAcceptanceIsRefused(t *testing.T) {
	withOneNode(t, func(t *testing.T, n *nodetest.Node) {
		for _, c := range []struct {
			args    string
			options ctlOptions
			reason  string
		}{
			{"no_consumers q", nil, "no_consumer, "},
			{"majority_lost", nil, "cannot be accepted"},
			{"no_consumer", nil, "name the object"},
			{"too_few_nodes one", nil, "whole cluster"},
			{"no_consumer q", ctlOptions{"pattern": "q"}, "not both"},
			{"no_consumer", ctlOptions{"pattern": "*.log"}, "regular expression"},
			{"no_consumer q", ctlOptions{"for": "soon"}, "neither a duration"},
			{"no_consumer q", ctlOptions{"for": ""}, "must not be empty"},
			{"no_consumer q", ctlOptions{"vhost": ""}, "must not be empty"},
			{"no_consumer q", ctlOptions{"vhost": "none"}, "no vhost"},
			{"no_consumer q", ctlOptions{"note": strings.Repeat("x", 256)}, "at most 255 bytes"},
		} {
			wantCtl(t, n, false, "accept_finding "+c.args, c.options, c.reason)
		}

		if stored := acceptance.Stored(n.Broker.View()); len(stored) != 0 {
			t.Errorf("%d acceptances are stored", len(stored))
		}
	})
}
