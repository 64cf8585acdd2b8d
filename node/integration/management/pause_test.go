package management

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

// startWithPausedQueue starts a node whose queue "q" is paused, has a rate limit and holds one message.
func startWithPausedQueue(t *testing.T, name string) *nodetest.Node {
	t.Helper()
	n := nodetest.StartSingle(t, name)
	ch := n.Channel()
	nodetest.Declare(t, ch, "q")
	nodetest.Publish(t, ch, "q", "m")
	n.ExpectCtl("", "set_policy", "slow", "^q$", `{"max-delivery-rate": 50}`)
	n.ExpectCtl("", "pause_queue", "q")
	return n
}

func TestPauseIsShownAndAudited(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithPausedQueue(t, "one")
		n.ExpectCtl("", "pause_queue", "q")
		n.ExpectCtl("q\ttrue\trunning", "list_queues", "name", "paused", "state")
		for path, want := range map[string]string{
			"/api/queues?only=paused": `"paused":true`,
			"/api/warren/findings":    `"kind":"queue_paused"`,
			"/metrics/per-object":     `warren_queue_paused{vhost="/",queue="q"} 1`,
			"/metrics/detailed?family=queue_delivery_control_metrics": `warren_detailed_queue_max_delivery_rate{vhost="/",queue="q"} 50`,
		} {
			nodetest.Await(t, path+" to show "+want, func() bool {
				_, body := n.HTTPCall(http.MethodGet, path, "guest")
				return strings.Contains(string(body), want)
			})
		}
		if code, body := n.HTTPCall(http.MethodDelete, "/api/warren/queues/%2F/q/pause", "guest"); code != http.StatusNoContent {
			t.Fatalf("resume = %d %s", code, body)
		}
		if _, found, err := n.Channel().Get("q", true); !found || err != nil {
			t.Errorf("get after the resume: %v, %v", found, err)
		}
		audits := n.Broker.View().Audits()
		if got := audits[0].Action + " " + audits[0].User + " " + audits[1].Action + " " + audits[2].Action; got != "queue.resume guest queue.pause policy.set" {
			t.Errorf("the latest changes are %s", got)
		}
	})
}

func TestBackupsAndDefinitionsKeepPauseAndRate(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		source, dir := startWithPausedQueue(t, "source"), t.TempDir()
		for save, load := range map[string]string{"backup": "restore", "export_definitions": "import_definitions"} {
			target, file := nodetest.StartSingle(t, save), filepath.Join(dir, save+".json")
			source.ExpectCtl("", save, file)
			target.ExpectCtl("", load, file)
			target.ExpectCtl("max-delivery-rate", "list_queues", "effective_policy_definition")
			ch := target.Channel()
			nodetest.Publish(t, ch, "q", "later")
			if _, found, err := ch.Get("q", true); found || err != nil {
				t.Errorf("get after %s: %v, %v", load, found, err)
			}
			target.ExpectCtl("", "resume_queue", "q")
			target.ExpectCtl("", load, file) // leaves an existing queue as it is
			if _, found, err := ch.Get("q", true); !found || err != nil {
				t.Errorf("get after the resume: %v, %v", found, err)
			}
		}
	})
}

func TestInvalidPausesAndRatesAreRefused(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		if _, err := n.Channel().QueueDeclare("s", true, false, false, false, amqp091.Table{"x-queue-type": "stream"}); err != nil {
			t.Fatal(err)
		}
		policy := func(rate any, applyTo string) any {
			return map[string]any{"pattern": ".", "apply-to": applyTo, "definition": map[string]any{"max-delivery-rate": rate}}
		}
		for _, c := range []struct {
			path string
			body any
			want string
		}{
			{"warren/queues/%2F/s/pause", nil, "cannot be paused"},
			{"policies/%2F/p", policy(0, "queues"), "0 is not a valid delivery rate"},
			{"operator-policies/%2F/p", policy(0.5, "queues"), "0.5 is not a valid delivery rate"},
			{"policies/%2F/p", policy(5, "streams"), "does not apply to streams"},
			{"queues/%2F/q", map[string]any{"durable": true, "arguments": map[string]any{"x-max-delivery-rate": -1}}, "value_negative"},
		} {
			if r := n.API("guest").Do(t, http.MethodPut, "/api/"+c.path, c.body); r.StatusCode != http.StatusBadRequest || !strings.Contains(string(r.Body), c.want) {
				t.Errorf("PUT %s = %d %s, want 400 with %q", c.path, r.StatusCode, r.Body, c.want)
			}
		}
	})
}

func TestPauseNeedsConfigurePermission(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startWithPausedQueue(t, "one")
		n.ExpectCtl("", "add_user", "worker", "worker")
		n.ExpectCtl("", "set_user_tags", "worker", "management")
		for configure, allowed := range map[string]bool{"^$": false, "^q$": true} {
			n.ExpectCtl("", "set_permissions", "worker", configure, ".*", ".*")
			for _, method := range []string{http.MethodDelete, http.MethodPut} {
				if code, body := n.HTTPCall(method, "/api/warren/queues/%2F/q/pause", "worker"); (code == http.StatusNoContent) != allowed {
					t.Errorf("%s with configure %s = %d %s", method, configure, code, body)
				}
			}
		}
	})
}
