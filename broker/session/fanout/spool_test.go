package fanout

import (
	"reflect"
	"testing"

	"warren/mq/mqtt"
)

func TestSpooledEntryKeepsItsDelivery(t *testing.T) {
	h := New(Options{})
	m := h.newMessage((&mqtt.Message{Topic: "a/b", Payload: []byte("m"), QoS: 1}).Encode("amq.topic"))
	written := entry{message: m, ids: []uint32{1, 300}, respelled: "a.b", qos: 1, retain: true}
	read := h.parseRecord(appendRecord(nil, written)[recordLengthBytes:])
	if got, want := read.delivery(), written.delivery(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v on %s, want %+v on %s", got, got.Topic, want, want.Topic)
	}
}
