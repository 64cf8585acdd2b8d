package node

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/testwait"
	"warren/management/diagnosis"
)

// holdMessage returns the channel of a new connection, whose consumer holds one message of a queue.
func (r *testNode) holdMessage(queue, tag string) *amqp091.Channel {
	ch := r.channel()
	mustSucceed(r.t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume(queue, tag, false, false, false, false, nil)
	mustSucceed(r.t, err)
	<-deliveries
	return ch
}

// wantCulprit checks that a finding about a queue has some advice, and a command that closes the channel.
func (r *testNode) wantCulprit(queue, advice string, ch *amqp091.Channel) {
	r.t.Helper()
	all := r.diagnosis().Findings
	i := slices.IndexFunc(all, func(f diagnosis.Finding) bool { return f.Object == queue && strings.Contains(f.Advice, advice) })
	if i < 0 || !strings.HasPrefix(all[i].Command, "warren ctl close_connection '") {
		r.t.Fatalf("no finding about %s has %q and closes a connection: %+v", queue, advice, all)
	}
	_, err := r.runCtl("close_connection", nil, strings.Split(all[i].Command, "'")[1], "test")
	mustSucceed(r.t, err)
	testwait.For(r.t, "the end of the culprit's connection", ch.IsClosed)
}

func TestFindingsNameTheClientThatHoldsMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch, getter := n.channel(), n.channel()
		declare(t, ch, "shared")
		declare(t, ch, "fetched")
		declareWithArgs(t, ch, "keyed", amqp091.Table{"x-group-header": "k"})
		for _, queue := range slices.Repeat([]string{"shared", "fetched", "keyed"}, 3) {
			mustSucceed(t, ch.Publish("", queue, false, false, amqp091.Publishing{Headers: amqp091.Table{"k": "a"}}))
		}
		stuck, keyHolder := n.holdMessage("shared", "stuck"), n.holdMessage("keyed", "slow")
		_, _, err := getter.Get("fetched", false)
		mustSucceed(t, err)
		_, err = ch.Consume("keyed", "idle", false, false, false, false, nil)
		mustSucceed(t, err)
		passTime(t, 70*time.Second)
		_, err = ch.Consume("shared", "holds more, but not for long", false, false, false, false, nil)
		mustSucceed(t, err)

		n.api("guest").Do(t, http.MethodPut, "/api/users/ann", map[string]any{"password": "ann", "tags": "management"})
		n.api("guest").Do(t, http.MethodPut, "/api/permissions/%2F/ann", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
		_, body := n.httpCall(http.MethodGet, "/api/warren/findings", "ann")
		if text := string(body); !strings.Contains(text, "stuck_consumers") || strings.Contains(text, "guest") {
			t.Errorf("a user who may not see the connections got %s", text)
		}
		n.wantCulprit("shared", "consumer_tag=stuck", stuck)
		n.wantCulprit("fetched", "user=guest", getter)
		n.wantCulprit("keyed", "consumer_tag=slow), which holds the oldest", keyHolder)
	})
}

func TestConsumerOnABlockedConnectionIsRecognised(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		for _, queue := range []string{"both", "separate"} {
			declare(t, ch, queue)
			publish(t, ch, queue, "m")
		}
		both := n.holdMessage("both", "")
		n.holdMessage("separate", "")
		_, err := n.runCtl("set_vm_memory_high_watermark", nil, "0")
		mustSucceed(t, err)
		passTime(t, 3*time.Second)
		mustSucceed(t, both.Publish("", "both", false, false, amqp091.Publishing{}))
		passTime(t, time.Second)
		n.wantFindings("memory_alarm one", "stuck_consumers both")
		n.wantCulprit("both", "separate connections", both)
	})
}
