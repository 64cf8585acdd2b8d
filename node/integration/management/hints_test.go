package management

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/nodetest"
)

// expectCounts checks how often each text occurs in the output of a command.
func expectCounts(t *testing.T, n *nodetest.Node, counts map[string]int, verb string, options map[string]string, args ...string) {
	t.Helper()
	out, err := n.RunCtl(verb, options, args...)
	for text, want := range counts {
		if strings.Count(out, text) != want {
			t.Errorf("%s (%v) does not have %q %d times:\n%s", verb, err, text, want, out)
		}
	}
}

func TestEmptyResultsHaveHints(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, _ *amqp091.Channel) {
		for want, request := range map[string]api.Request{
			"Queue a was not found": {Verb: "timeline", Options: map[string]string{"queue": "a"}},
			"Queue b was not found": {Verb: "find_message", Options: map[string]string{"queue": "b"}},
			"no queue or exchange":  {Verb: "preview_policy", VHost: "/", Args: []string{"p", "typo", `{"max-length":1}`}},
		} {
			var reply api.Reply
			n.API("guest").Decode(t, http.StatusOK, http.MethodPost, api.ControlPath, request, &reply)
			if !strings.Contains(reply.Warning, want) {
				t.Errorf("%s warns %q, want %q", request.Verb, reply.Warning, want)
			}
		}
	})
}

func TestHistoryOfOneQueue(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		n.ExpectCtl("", "set_policy", "short", "^q$", `{"max-length":1}`)
		n.ExpectCtl("", "set_policy", "foreign", `^logs\.`, `{"max-length":1}`)
		n.ExpectCtl("", "clear_policy", "foreign")
		for range 4 {
			publishWithID(t, ch, "", "q", "id")
		}
		publishWithID(t, ch, "amq.direct", "nowhere", "astray")
		nodetest.PassTime(t, 3*time.Second)
		queue := map[string]string{"queue": "q"}
		expectCounts(t, n, map[string]int{"matched no queue": 1}, "find_message", queue, "astray")
		expectCounts(t, n, map[string]int{"length limit": 1, "message_id=": 3}, "find_message", queue)
		expectCounts(t, n, map[string]int{"policy.set short": 1, "from policy short": 1, "foreign": 0}, "timeline", queue)
	})
}

func TestPurgeIsAnIncidentAndQueueExpiryANotice(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		expectCounts(t, n, map[string]int{"timeline": 0}, "doctor", nil)
		nodetest.DeclareFilledQueue(t, ch, "brief", amqp091.Table{"x-expires": 3000}, 7, 0)
		nodetest.DeclareFilledQueue(t, ch, "q", nil, 2, 0)
		n.ExpectCtl("", "purge_queue", "q")
		nodetest.PassTime(t, 10*time.Second)
		expectCounts(t, n, map[string]int{"purged": 1, "x-expires": 0}, "timeline", map[string]string{"incidents": "true"})
		expectEvent(t, n, "deleted with 7 messages")
		expectSearchToSay(t, n, "Z (queue_deleted).")
		n.ExpectCtl("The incidents of the last hour are over. To list them, run: warren ctl timeline --incidents", "doctor")
	})
}

func TestLateReplyIsNoIncidentButMissingQueueIs(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		publishWithID(t, ch, "", "amq.gen-gone", "id")
		nodetest.MustSucceed(t, ch.Publish("", "amq.gen-gone", true, false, amqp091.Publishing{}))
		nodetest.PassTime(t, 12*time.Second)
		expectCounts(t, n, map[string]int{"amq.default": 0}, "timeline", map[string]string{"incidents": "true"})
		expectEvent(t, n, "notice    Exchange amq.default dropped")
		publishWithID(t, ch, "", "typo", "id")
		nodetest.PassTime(t, 6*time.Second)
		expectCounts(t, n, map[string]int{"key: typo": 1}, "timeline", map[string]string{"incidents": "true"})
		expectCounts(t, n, map[string]int{"no such queue": 1}, "doctor", nil)
	})
}

func TestAdviceForExpiryNamesThePublisher(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		nodetest.MustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Expiration: "1"}))
		nodetest.PassTime(t, 6*time.Second)
		n.ExpectCtl("their publisher sets", "doctor")
	})
}

func TestDiskAlarmIsOneIncident(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		n := nodes[1]
		nodetest.Declare(t, n.Channel(), "q")
		nodetest.PassTime(t, 15*time.Second)
		n.ExpectCtl("", "set_disk_free_limit", "900000GB")
		nodetest.PassTime(t, 12*time.Second)
		n.ExpectCtl("", "set_disk_free_limit", "1MB")
		nodetest.PassTime(t, 45*time.Second)
		expectEvent(t, nodes[0], "[900000GB on "+n.Config.Name+"]")
		expectCounts(t, n, map[string]int{"disk alarm": 1, "unfit": 0, "warning": 0}, "timeline", nil)
	})
}
