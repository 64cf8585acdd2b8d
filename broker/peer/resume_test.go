package peer

import (
	"bytes"
	"reflect"
	"testing"

	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/mq"
)

func TestRelocatedKeepsItsBytes(t *testing.T) {
	consumer := Attachment{Queue: 3, TimeoutMs: 100, UnreadMessages: 8, UnreadBytes: 9, Served: true}
	consumer.Key.Consumer, consumer.Prefetch, consumer.Exclusive, consumer.Priority, consumer.Timeout = 4, 5, true, -1, 1
	consumer.Latest = dispatch.Latest{Seq: 10, Arrived: 11, Term: 12}
	consumer.Grant, consumer.Delivered = dispatch.Grant{Version: 13, Limit: 14, Drain: true}, 15
	consumer.Epoch, consumer.TimedOut, consumer.Overdue = 16, true, 19

	returned := Unacked{Queue: 3, Consumer: 4, Seqs: []mq.Seq{2}}
	want := Relocated{
		Term:  1,
		Queue: 3,
		Holdings: Holdings{
			Incarnation: 2,
			Consumers:   []Attachment{consumer},
			Held:        []Unacked{{Queue: 3, Consumer: 4, Seqs: []mq.Seq{7}, TimeoutMs: 101, Timeout: 2, Epoch: 17, Ages: []uint32{18}}},
		},
		Returns: []MovedReturn{{returned, Return{Kind: FrameReturn}}, {returned, Return{FrameFail, []byte("a")}}},
	}
	encoded := []byte{
		1, 3, 2,
		1, 3, 4, 5, 0, 1, 1, 100, // the consumer
		1, 3, 4, 1, 14, // what it holds
		8, 9,
		2, FrameReturn, 1, 3, 4, 1, 4, FrameFail | returnAnnotated, 1, 'a', 1, 3, 4, 1, 4,
		1, 101, 10, 11, 12, 0, 13, 14, 1, 0, 15, 16, 17, 1, 1, 18, 19,
	}

	if got := fields.Encode(nil, want.Layout); !bytes.Equal(got, encoded) {
		t.Errorf("encoded as %v, want %v", got, encoded)
	}
	var got Relocated
	if err := fields.DecodeAll(encoded, got.Layout); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded as %+v, %v; want %+v", got, err, want)
	}
}
