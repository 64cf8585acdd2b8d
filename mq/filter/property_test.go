package filter

import (
	"slices"
	"strings"
	"testing"

	"warren/mq/amqp10/codec"
)

func TestPropertyFilters(t *testing.T) {
	for i, c := range []struct {
		parse  func(codec.Value) (Filter, error)
		fields [][]byte
		want   bool
	}{
		{ParseProperties, [][]byte{symbol("message-id"), codec.AppendUlong(nil, 12345), symbol("to"), text("orders")}, true},
		{ParseProperties, [][]byte{symbol("message-id"), codec.AppendUlong(nil, 12345), symbol("to"), text("order")}, false},
		{ParseProperties, [][]byte{symbol("message-id"), text("&p:1")}, false},
		{ParseProperties, [][]byte{symbol("subject"), text("&p:Order")}, true},
		{ParseProperties, [][]byte{symbol("subject"), text("&p:17")}, false},
		{ParseProperties, [][]byte{symbol("subject"), text("&s:17")}, true},
		{ParseProperties, [][]byte{symbol("subject"), text("&s:Order")}, false},
		{ParseProperties, [][]byte{symbol("correlation-id"), text("&&c")}, true},
		{ParseProperties, [][]byte{symbol("content-type"), symbol("text/plain")}, true},
		{ParseProperties, [][]byte{symbol("content-type"), symbol("&p:text")}, false},
		{ParseProperties, [][]byte{symbol("creation-time"), codec.AppendTimestamp(nil, 4000)}, true},
		{ParseProperties, [][]byte{text("group-sequence"), long(9)}, true},
		{ParseProperties, [][]byte{symbol("reply-to"), text("&p:")}, false},
		{ParseProperties, [][]byte{symbol("reply-to"), null}, true},
		{ParseApplicationProperties, [][]byte{text("n"), double(7), text("yes"), {codec.True}, text("s"), text("&s:llo")}, true},
		{ParseApplicationProperties, [][]byte{text("n"), text("7")}, false},
		{ParseApplicationProperties, [][]byte{text("no"), {codec.True}}, false},
		{ParseApplicationProperties, [][]byte{text("n"), null}, true},
		{ParseApplicationProperties, [][]byte{text("missing"), null}, false},
		{ParseApplicationProperties, slices.Repeat([][]byte{text("n"), long(7)}, 16), true},
	} {
		fields := compound(codec.Map, c.fields...)
		f, err := c.parse(fields)
		clear(fields.Data) // the filter must not alias it
		if err != nil || f.Matches(sampleMessage()) != c.want {
			t.Errorf("case %d: want %v, error %v", i, c.want, err)
		}
	}
}

func TestInvalidPropertyFilters(t *testing.T) {
	for _, c := range []struct {
		parse  func(codec.Value) (Filter, error)
		fields codec.Value
		want   string
	}{
		{ParseProperties, compound(codec.Map), "expected a map of 1 to 16 fields"},
		{ParseProperties, codec.ValueOf(text("to")), "expected a map"},
		{ParseProperties, compound(codec.Map, long(1), long(1)), "expected a map"},
		{ParseProperties, compound(codec.Map, symbol("colour"), text("a")), `field "colour": the properties section has no such field`},
		{ParseProperties, compound(codec.Map, symbol("group-sequence"), text("1")), `field "group-sequence": the field cannot have`},
		{ParseProperties, compound(codec.Map, symbol("to"), text("&x:a")), `field "to": unknown modifier`},
		{ParseApplicationProperties, compound(codec.Map, text("a"), []byte{codec.List0}), `field "a": expected a string`},
		{ParseApplicationProperties, compound(codec.Map, slices.Repeat([][]byte{text("n"), long(7)}, 17)...), "expected a map of 1 to 16 fields"},
	} {
		if _, err := c.parse(c.fields); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

func TestAndRequiresBothFilters(t *testing.T) {
	yes, _ := ParseSQL("yes")
	no, _ := ParseSQL("no")
	if m := sampleMessage(); !(Filter{}).And(yes).Matches(m) || yes.And(no).Matches(m) || no.And(yes).Matches(m) {
		t.Error("And is not a conjunction")
	}
}

func FuzzPropertyFilters(f *testing.F) {
	f.Add(codec.AppendValue(nil, sampleMessage().ApplicationProperties))
	f.Add(codec.AppendValue(nil, compound(codec.Map, symbol("subject"), text("&p:Order"), symbol("group-sequence"), long(9))))
	f.Fuzz(func(t *testing.T, b []byte) {
		fields := codec.ValueOf(b)
		for _, parse := range []func(codec.Value) (Filter, error){ParseProperties, ParseApplicationProperties} {
			if filter, err := parse(fields); err == nil {
				filter.Matches(sampleMessage())
				filter.Matches(&Message{Properties: fields, ApplicationProperties: fields})
			}
		}
	})
}
