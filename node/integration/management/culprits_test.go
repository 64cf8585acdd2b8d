package management

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/testwait"
	"warren/management/diagnosis"
	"warren/node/nodetest"
)

// holdMessage returns the channel of a new connection, whose consumer holds one message of a queue.
func holdMessage(r *nodetest.Node, queue, tag string) *amqp091.Channel {
	ch := r.Channel()
	nodetest.MustSucceed(r.T, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume(queue, tag, false, false, false, false, nil)
	nodetest.MustSucceed(r.T, err)
	<-deliveries
	return ch
}

// wantCulprit checks that a finding about a queue has some advice, and a command that closes the channel.
func wantCulprit(r *nodetest.Node, queue, advice string, ch *amqp091.Channel) {
	r.T.Helper()
	all := diagnose(r).Findings
	i := slices.IndexFunc(all, func(f diagnosis.Finding) bool { return f.Object == queue && strings.Contains(f.Advice, advice) })
	if i < 0 || !strings.HasPrefix(all[i].Command, "warren ctl close_connection '") {
		r.T.Fatalf("no finding about %s has %q and closes a connection: %+v", queue, advice, all)
	}
	if tag, isNamed := all[i].Values["consumer_tag"].(string); isNamed != strings.Contains(all[i].Advice, "consumer_tag="+tag) {
		r.T.Errorf("the values %v do not name the consumer of the advice %q", all[i].Values, all[i].Advice)
	}

	_, err := r.RunCtl("close_connection", nil, strings.Split(all[i].Command, "'")[1], "test")
	nodetest.MustSucceed(r.T, err)
	testwait.For(r.T, "the end of the culprit's connection", ch.IsClosed)
}

func TestFindingsNameTheClientThatHoldsMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch, getter := n.Channel(), n.Channel()
		nodetest.Declare(t, ch, "shared")
		nodetest.Declare(t, ch, "fetched")
		nodetest.DeclareWithArgs(t, ch, "keyed", amqp091.Table{"x-group-header": "k"})
		for _, queue := range slices.Repeat([]string{"shared", "fetched", "keyed"}, 3) {
			nodetest.MustSucceed(t, ch.Publish("", queue, false, false, amqp091.Publishing{Headers: amqp091.Table{"k": "a"}}))
		}
		stuck, keyHolder := holdMessage(n, "shared", "stuck"), holdMessage(n, "keyed", "slow")
		_, _, err := getter.Get("fetched", false)
		nodetest.MustSucceed(t, err)
		_, err = ch.Consume("keyed", "idle", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.PassTime(t, 70*time.Second)
		_, err = ch.Consume("shared", "holds more, but not for long", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)

		n.API("guest").Do(t, http.MethodPut, "/api/users/ann", map[string]any{"password": "ann", "tags": "management"})
		n.API("guest").Do(t, http.MethodPut, "/api/permissions/%2F/ann", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
		_, body := n.HTTPCall(http.MethodGet, "/api/warren/findings", "ann")
		if text := string(body); !strings.Contains(text, "stuck_consumers") || strings.Contains(text, "guest") {
			t.Errorf("a user who may not see the connections got %s", text)
		}
		wantCulprit(n, "shared", "consumer_tag=stuck", stuck)
		wantCulprit(n, "fetched", "user=guest", getter)
		wantCulprit(n, "keyed", "consumer_tag=slow), which holds the oldest", keyHolder)
	})
}

func TestConsumerOnABlockedConnectionIsRecognised(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		for _, queue := range []string{"both", "separate"} {
			nodetest.Declare(t, ch, queue)
			nodetest.Publish(t, ch, queue, "m")
		}
		both := holdMessage(n, "both", "")
		holdMessage(n, "separate", "")
		_, err := n.RunCtl("set_vm_memory_high_watermark", nil, "0")
		nodetest.MustSucceed(t, err)
		nodetest.PassTime(t, 3*time.Second)
		nodetest.MustSucceed(t, both.Publish("", "both", false, false, amqp091.Publishing{}))
		nodetest.PassTime(t, time.Second)
		wantFindings(n, "memory_alarm one", "stuck_consumers both")
		wantCulprit(n, "both", "separate connections", both)
	})
}
