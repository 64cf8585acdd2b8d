package resource

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/costtest"
	"warren/internal/longtest"
	"warren/management/api"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// resendNode has the same messages in each queue, and gives every publish the same outcome.
type resendNode struct {
	messageNode
	outcome mq.Outcome
	handler http.Handler
}

type resendClient struct {
	fakeClient
	outcome mq.Outcome
}

func (n *resendNode) Session(context.Context, mq.User, string) (api.Client, error) {
	return &resendClient{fakeClient{node: &n.messageNode}, n.outcome}, nil
}

func (c *resendClient) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	_, err := c.fakeClient.Publish(ctx, p)
	return c.outcome, err
}

func originalProperties() basic.Properties {
	return basic.Properties{
		Present:      basic.HasHeaders | basic.HasDeliveryMode | basic.HasPriority | basic.HasMessageID | basic.HasTimestamp | basic.HasAppID,
		DeliveryMode: 2, Priority: 3, MessageID: "m1", Timestamp: time.Unix(1700000000, 0).UTC(), AppID: "shop",
		Headers: mq.Table{
			{Key: "id", Value: int64(1234567890123456789)}, {Key: "small", Value: int8(5)}, {Key: "raw", Value: []byte{0xff, 0}},
			{Key: "price", Value: mq.Decimal{Scale: 2, Value: 1999}}, {Key: "ratio", Value: float32(0.1)}, {Key: "void", Value: nil},
			{Key: "nested", Value: mq.Table{{Key: "z", Value: uint16(7)}, {Key: "raw", Value: []byte{0xfe}}, {Key: "at", Value: time.Unix(5, 0).UTC()}}},
		},
	}
}

func newResendNode(outcome mq.Outcome) *resendNode {
	n := &resendNode{messageNode: messageNode{Node: newTestNode()}, outcome: outcome}
	for _, name := range []string{"q", "busy", "secret", "to"} {
		n.DeclareIn(name, 1)
	}
	for i, state := range []string{"ready", "unacknowledged"} {
		m := api.Message{Position: uint64(i + 1), State: state, PayloadBytes: 3}
		m.Show(format.Encode("x", "k", originalProperties(), []byte("old")))
		n.Messages = append(n.Messages, m)
	}
	n.handler = handlerFor(n, "guest", "management")
	return n
}

func (n *resendNode) resend(t *testing.T, queueAndPosition, extraFields string, status int) object {
	t.Helper()
	queue, position, _ := strings.Cut(queueAndPosition, " ")
	path := "/api/warren/queues/%2F/" + queue + "/messages/" + position + "/resend"
	return doRequest(t, n.handler, "POST", path, `{"exchange":"","routing_key":"to"`+extraFields+`}`, status).(object)
}

func TestResendPreservesUneditedFields(t *testing.T) {
	n := newResendNode(mq.Confirmed)
	got := n.resend(t, "q 1", `,"payload":"new","properties":{"message_id":"m2"},"remove_properties":["app_id"],"remove_headers":["void"],`+
		`"headers":{"small":6,"nested":{"at":5,"raw":"\ufffd","z":8},"added":9007199254740993}`, 200)
	want := originalProperties()
	want.MessageID, want.AppID, want.Present = "m2", "", want.Present&^basic.HasAppID
	want.Headers[1].Value, want.Headers[6].Value.(mq.Table)[0].Value = int8(6), uint16(8)
	want.Headers = append(slices.Delete(want.Headers, 5, 6), mq.Field{Key: "added", Value: int64(9007199254740993)})
	sent := n.published[0]
	if p, _ := format.Decode(sent.Content); !reflect.DeepEqual(p, want) || string(sent.Content.Body()) != "new" || !sent.Persistent || sent.Priority != 3 {
		t.Errorf("published %+v with the body %q, want %+v", p, sent.Content.Body(), want)
	}
	if got["removed"] != true || !slices.Equal(n.Calls, []string{"remove 1 of q"}) {
		t.Errorf("response = %v, calls = %q; want the original message removed", got, n.Calls)
	}
}

func TestResendKeepsTheTypeOfAnAMQP10Value(t *testing.T) {
	for _, prefix := range []string{"\x00\x53\x77\xa1", "\x00\x53\x77\xa0"} { // a string and a binary value
		n := newResendNode(mq.Confirmed)
		n.Messages[0].Show(format.Encode("x", "k", originalProperties(), []byte(prefix+"\x03old")))
		n.resend(t, "q 1", `,"payload_text":"newer"`, 200)
		if got, want := string(n.published[0].Content.Body()), prefix+"\x05newer"; got != want {
			t.Errorf("published %q, want %q", got, want)
		}
	}
}

func TestResendKeepsOriginalWithoutConfirm(t *testing.T) {
	for _, outcome := range []mq.Outcome{mq.Unroutable, mq.Rejected, mq.Refused, mq.Gone} {
		n := newResendNode(outcome)
		if got := n.resend(t, "q 1", "", 400); len(n.Calls) > 0 || !strings.Contains(got["reason"].(string), "original message is unchanged") {
			t.Errorf("outcome %d: response = %v, calls = %q; want the original message unchanged", outcome, got, n.Calls)
		}
	}
}

func TestInvalidResendChangesNothing(t *testing.T) {
	n := newResendNode(mq.Confirmed)
	for _, extraFields := range []string{
		`,"headers":{"small":128}`, `,"headers":{"id":1.5}`, `,"headers":{"price":0.001}`, `,"headers":{"new":99999999999999999999}`,
		`,"headers":{"x-delay":5}`, `,"headers":{"x-deduplication-header":"a"}`, `,"properties":{"mesage_id":"a"}`, `,"properties":{"priority":256}`,
		`,"properties":{"headers":{}}`, `,"remove_properties":["headers"]`, `,"payload":"!","payload_encoding":"base64"`, `,"queue_id":"999"`,
		`,"routing_key":"missing"`, `,"exchange":null`, `,"body":"a"`, `,"payload_text":"a"`, `,"payload":"a","payload_text":"a"`,
	} {
		n.resend(t, "q 1", extraFields, 400)
	}
	n.resend(t, "q 2", "", 400) // a consumer holds it
	n.resend(t, "q 3", "", 404)
	n.resend(t, "secret 1", "", 401)
	if len(n.published) > 0 || len(n.Calls) > 0 {
		t.Errorf("%d messages were published, calls = %q, want none", len(n.published), n.Calls)
	}
}

// Editing the headers cannot be cancelled, and with quadratic complexity this edit would take minutes.
func TestResendManyHeadersWithinTimeout(t *testing.T) {
	longtest.Require(t, "measures CPU time")
	fields := make([]string, 140_000)
	for i := range fields {
		fields[i] = fmt.Sprintf(`"%06d":0`, i)
	}
	used := costtest.CPUTime(func() {
		newResendNode(mq.Confirmed).resend(t, "q 1", `,"headers":{`+strings.Join(fields, ",")+"}", 400)
	})
	if used > requestTimeout {
		t.Errorf("the edit took %v of CPU time, want at most the request timeout", used)
	}
}

func TestResendReportsUnremovedOriginal(t *testing.T) {
	n := newResendNode(mq.Confirmed)
	if got := n.resend(t, "busy 1", "", 200); got["removed"] != false || got["reason"] == nil || string(n.published[0].Content.Body()) != "old" {
		t.Errorf("response = %v, want removed false with a reason, and the copy published", got)
	}
}

func TestResendToQueueRejectsCC(t *testing.T) {
	n := newResendNode(mq.Confirmed)
	got := n.resend(t, "q 1", `,"headers":{"CC":["busy"]}`, 400)
	if len(n.published) > 0 || !strings.Contains(got["reason"].(string), "CC") {
		t.Errorf("response = %v after %d publishes, want a refusal that names CC and no publish", got, len(n.published))
	}
	n.resend(t, "q 1", `,"headers":{"CC":["to"]}`, 200)
	n.resend(t, "q 1", `,"headers":{"CC":["busy"]},"exchange":"amq.direct"`, 200)
}

// hookedResendNode runs a function between an edit's read of the original and its publish.
type hookedResendNode struct {
	*resendNode
	beforePublish func()
}

func (n *hookedResendNode) Session(ctx context.Context, u mq.User, vhost string) (api.Client, error) {
	if f := n.beforePublish; f != nil {
		n.beforePublish = nil
		f()
	}
	return n.resendNode.Session(ctx, u, vhost)
}

func TestConcurrentResendPublishesOnce(t *testing.T) {
	n := &hookedResendNode{resendNode: newResendNode(mq.Confirmed)}
	n.handler = handlerFor(n, "guest", "management")
	n.beforePublish = func() {
		n.resend(t, "q 1", "", 400)
		n.resend(t, "busy 1", "", 200) // the same position in another queue
	}
	n.resend(t, "q 1", "", 200)
	if len(n.published) != 2 {
		t.Errorf("%d messages were published, want one for each queue", len(n.published))
	}
	n.resend(t, "busy 1", "", 200) // the earlier edit has ended
}

func TestResendToSameQueueWithLengthLimit(t *testing.T) {
	for overflow, status := range map[string]int{"drop-head": 400, "reject-publish": 200} {
		n := newResendNode(mq.Confirmed)
		n.Apply(meta.QueueDeclare{VHost: "/", Name: "full", Durable: true, Group: 1,
			Args: mq.Table{{Key: "x-max-length", Value: int64(2)}, {Key: "x-overflow", Value: overflow}}})
		n.resend(t, "full 1", `,"routing_key":"full"`, status)
		n.resend(t, "full 1", "", 200)
	}
}
