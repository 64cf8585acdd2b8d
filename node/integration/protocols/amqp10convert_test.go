package protocols

import (
	"bytes"
	"slices"
	"testing"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq/amqp10/codec"
	"warren/node/nodetest"
)

func TestAMQP091ConsumerLeavesBareMessageIntact(t *testing.T) {
	withReceiver(t, nil, 0, func(t *testing.T, f *receiverFixture) {
		properties, start := codec.Begin(codec.AppendDescriptor(nil, 0x73), codec.List)
		properties = codec.AppendString(append(codec.AppendUlong(properties, 7), codec.Null, codec.Null), "subject")
		bare := slices.Concat(codec.Finish(properties, start, 4), v10test.Data([]byte("bo")), v10test.Data([]byte("dy")))
		if state := outcomeOfTransfer(f.Session, f.AttachSender("/queues/q"), bare); state.Kind != wire.Accepted {
			t.Fatalf("outcome = %+v", state)
		}
		d, _, err := f.ch.Get("q", false)
		if err != nil || d.MessageId != "7" || string(d.Body) != "body" {
			t.Fatalf("got %+v, %v; want the converted message", d, err)
		}
		nodetest.MustSucceed(t, d.Reject(true))
		f.Grant(f.AttachReceiver("/queues/q"), 1)
		if _, message := f.expectAttempt(false, 1); !bytes.HasSuffix(message, bare) {
			t.Errorf("got %q, want the bare message %q", message, bare)
		}
	})
}
