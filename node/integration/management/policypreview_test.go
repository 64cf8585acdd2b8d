package management

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/nodetest"
)

// Both nodes must predict what the policy then removes.
func TestPolicyPreviewCountsRemovals(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one, two := nodetest.StartTwoVoters(t, nodetest.SingleNodeConfig(t, "one"))
		ch := one.Channel()
		nodetest.Declare(t, ch, "dead")
		stream := amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1}
		for _, c := range []struct {
			queue, definition, want string
			args                    amqp091.Table
			held, left              int
			operator                bool
		}{
			{queue: "length", definition: `{"max-length":3}`, want: "7 deleted at once", left: 3},
			{queue: "held", definition: `{"max-length":3}`, held: 2, want: "5 deleted at once", left: 3},
			{queue: "bytes", definition: `{"max-length-bytes":200}`, want: "8 deleted at once", left: 2},
			{queue: "priorities", definition: `{"max-length-bytes":200}`, args: amqp091.Table{"x-max-priority": 9}, want: "5 deleted at once", left: 5},
			{queue: "operator", definition: `{"max-length":4}`, operator: true, want: "6 deleted at once", left: 4},
			{queue: "refusing", definition: `{"max-length":3,"overflow":"reject-publish"}`, want: "none", left: 10},
			{queue: "letters", definition: `{"max-length":3,"dead-letter-exchange":"","dead-letter-routing-key":"dead"}`, want: "7 dead-lettered", left: 3},
			{queue: "misspelt", definition: `{"max-length":3,"dead-letter-exchange":"missing"}`, want: "7 deleted at once, because the dead-letter exchange does not exist", left: 3},
			{queue: "unbound", definition: `{"max-length":3,"dead-letter-exchange":"amq.direct"}`, want: "7 deleted at once", left: 3},
			{queue: "ttl", definition: `{"message-ttl":1}`, want: "none", left: 10},
			{queue: "expires", definition: `{"expires":600000}`, want: "10 deleted with their queue", left: 10},
			{queue: "stream-bytes", definition: `{"max-length-bytes":1}`, args: stream, want: "9 deleted at once", left: 1},
			{queue: "stream-age", definition: `{"max-age":"1s"}`, args: stream, want: "9 deleted at once", left: 1},
		} {
			nodetest.DeclareWithArgs(t, ch, c.queue, c.args)
			for i := range 10 {
				confirm, err := ch.PublishWithDeferredConfirm("", c.queue, false, false, amqp091.Publishing{Priority: uint8(i), Body: make([]byte, 10*(i+1))})
				nodetest.MustSucceed(t, err)
				confirm.Wait()
			}
			if c.held > 0 {
				nodetest.ConsumeWithPrefetch(t, one.Channel(), c.queue, c.held)
			}
			nodetest.PassTime(t, 2*time.Second)
			policy := []string{c.queue, "^" + c.queue + "$", c.definition}
			verb, options := "set_policy", map[string]string{}
			if c.operator {
				verb, options["operator"] = "set_operator_policy", "true"
			}
			for _, n := range []*nodetest.Node{one, two} {
				out, err := n.RunCtl("preview_policy", options, policy...)
				if err != nil || !strings.Contains(out, c.want) {
					t.Errorf("%s: want %q, got %v\n%s", c.queue, c.want, err, out)
				}
			}
			one.ExpectCtl("", verb, policy...)
			nodetest.PassTime(t, 2*time.Second)
			one.ExpectCtl(fmt.Sprintf("\n%s\t%d\n", c.queue, c.left), "list_queues", "name", "messages_ready")
		}
	})
}

func TestPolicyPreviewCountsMessagesOverTheDeliveryLimit(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "q", amqp091.Table{"x-queue-type": "quorum"}, 3, 0)
		deliveries := nodetest.ConsumeWithPrefetch(t, ch, "q", 1)
		nodetest.MustSucceed(t, (<-deliveries).Reject(true))
		nodetest.PassTime(t, time.Second)
		n.ExpectCtl("1 already over the delivery limit", "preview_policy", "p", "q", `{"delivery-limit":0}`)
	})
}

func TestPreviewOfClearingCountsRemovalsByTheNextPolicy(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "q", nil, 10, 0)
		_, err := n.RunCtl("set_policy", map[string]string{"priority": "1"}, "exception", "q", `{"max-length":100}`)
		nodetest.MustSucceed(t, err)
		n.ExpectCtl("", "set_policy", "default", ".*", `{"max-length":3}`)
		n.ExpectCtl("7 deleted at once", "preview_clear_policy", "exception")
		n.ExpectCtl("exception", "list_policies")
		_, err = n.RunCtl("preview_clear_policy", map[string]string{"operator": "true"}, "exception")
		if err == nil {
			t.Error("the preview accepted an operator policy that does not exist")
		}
	})
}

func TestPreviewWarnsOfErasingAcknowledgedMessages(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "a")
		n.ExpectCtl("", "set_policy", "keep", ".*", `{"keep-acknowledged":"2h"}`)

		for definition, warns := range map[string]bool{`{"max-length":5}`: false, `{"keep-acknowledged":"1s"}`: true, `{"keep-acknowledged":"3h"}`: false} {
			var reply api.Reply
			request := api.Request{Verb: "preview_policy", VHost: "/", Args: []string{"other", ".*", definition}, Options: map[string]string{"priority": "1"}}
			n.API("guest").Decode(t, 200, "POST", api.ControlPath, request, &reply)
			if strings.HasPrefix(reply.Warning, "queue 'a' in vhost '/' would lose keep-acknowledged") != warns {
				t.Errorf("%s: got the warning %q", definition, reply.Warning)
			}
		}
	})
}

func TestPreviewWarnsOfADisplacedDeadLetterExchange(t *testing.T) {
	const warning = "policy 'limits' would displace the dead-letter exchange of policy 'letters' from queue 'a' and 1 more in vhost '/'"
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "a")
		nodetest.Declare(t, ch, "b")
		nodetest.DeclareWithArgs(t, ch, "own", amqp091.Table{"x-dead-letter-exchange": "amq.topic"})
		n.ExpectCtl("", "set_policy", "letters", ".*", `{"dead-letter-exchange":"amq.fanout"}`)

		for _, c := range []struct {
			name, definition, want string
		}{
			{"limits", `{"max-length":9}`, warning},
			{"limits", `{"max-length":9,"dead-letter-exchange":"amq.direct"}`, ""},
			{"letters", `{"max-length":9}`, ""},
		} {
			var reply api.Reply
			request := api.Request{Verb: "preview_policy", VHost: "/", Args: []string{c.name, ".*", c.definition}, Options: map[string]string{"priority": "1"}}
			n.API("guest").Decode(t, 200, "POST", api.ControlPath, request, &reply)
			if got, _, _ := strings.Cut(reply.Warning, ". "); got != c.want {
				t.Errorf("%s %s: got the warning %q, want %q", c.name, c.definition, got, c.want)
			}
		}
	})
}

func TestImportPlanCountsWhatItsPoliciesRemove(t *testing.T) {
	// Alone, "all" would also cut the queue "spared".
	const file = `{"vhosts":[{"name":"new"}],"policies":[
		{"vhost":"/","name":"all","pattern":".*","priority":1,"definition":{"max-length":3}},
		{"vhost":"/","name":"exception","pattern":"^spared$","priority":2,"definition":{"max-length":50}},
		{"vhost":"new","name":"all","pattern":".*","definition":{"max-length":1}}]}`
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "cut", nil, 10, 0)
		nodetest.DeclareFilledQueue(t, ch, "spared", nil, 10, 0)
		n.ExpectCtl("", "set_policy", "letters", "^cut$", `{"dead-letter-exchange":"amq.fanout"}`)
		path := filepath.Join(t.TempDir(), "definitions.json")
		nodetest.MustSucceed(t, os.WriteFile(path, []byte(file), 0o600))

		out, err := n.RunCtl("import_definitions", map[string]string{"dry-run": "true"}, path)
		for _, want := range []string{
			"\nRemove: messages of queue 'cut' in vhost '/': 7 deleted at once\n",
			"\nWarning: policy 'all' would displace the dead-letter exchange of policy 'letters' from queue 'cut' in",
			"\nWarning: messages that these policies would remove: 7 deleted at once\n",
		} {
			if err != nil || !strings.Contains(out, want) {
				t.Errorf("want %q, got %v\n%s", want, err, out)
			}
		}

		var preview struct{ Removals struct{ Deleted int } }
		n.API("guest").Decode(t, 200, "POST", "/api/warren/definitions/preview", json.RawMessage(file), &preview)
		if preview.Removals.Deleted != 7 {
			t.Errorf("the route counts %d deleted messages, want 7", preview.Removals.Deleted)
		}
		n.ExpectCtl("\ncut\t10\n", "list_queues", "name", "messages")

		n.ExpectCtl("", "import_definitions", path)
		nodetest.PassTime(t, 2*time.Second)
		n.ExpectCtl("\ncut\t3\nspared\t10\n", "list_queues", "name", "messages")
	})
}
