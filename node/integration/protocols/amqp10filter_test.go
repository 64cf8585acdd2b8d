package protocols

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq/amqp10/codec"
	"warren/node/nodetest"
)

const offsetSpec = "rabbitmq:stream-offset-spec"

func encodeMap(entries ...[]byte) []byte {
	b, start := codec.Begin(nil, codec.Map)
	return codec.Finish(append(b, bytes.Join(entries, nil)...), start, 2*len(entries))
}

func textEntry(key, text string) []byte {
	return codec.AppendString(codec.AppendSymbol(nil, key), text)
}

// namedFilter returns an entry of a filter set whose descriptor is a name.
func namedFilter(name string, value []byte) []byte {
	return append(codec.AppendSymbol(append(codec.AppendSymbol(nil, "key of "+name), codec.Described), name), value...)
}

func numberedFilter(code uint64, value []byte) []byte {
	return append(codec.AppendDescriptor(codec.AppendSymbol(nil, fmt.Sprint(code)), code), value...)
}

func sqlFilter(sql string) []byte { return numberedFilter(0x120, codec.AppendString(nil, sql)) }

func (f *receiverFixture) attachFiltered(filters ...[]byte) (handle uint32, answer *wire.Attach) {
	return f.attach(func(a *wire.Attach) { a.Source.Filter = codec.ValueOf(encodeMap(filters...)) })
}

// drainOffsets attaches with filters, drains the link, and returns the offsets of its deliveries.
func (f *receiverFixture) drainOffsets(filters ...[]byte) (offsets []int64) {
	f.t.Helper()
	handle, answer := f.attachFiltered(filters...)
	if answer.Source == nil {
		f.t.Fatal(v10test.Expect[*wire.Detach](f.Session).Error)
	}
	if got := codec.AppendValue(nil, answer.Source.Filter); !bytes.Equal(got, encodeMap(filters...)) {
		f.t.Errorf("the answer has the filters %q", got)
	}
	f.Flow(wire.Flow{Handle: wire.Some(handle), LinkCredit: wire.Some(10), Drain: true})
	for frame := f.Next(); len(frame.Payload) > 0; frame = f.Next() {
		_, rest, _ := codec.Split(frame.Payload) // the header
		offsets = append(offsets, codec.ValueOf(rest).Lookup("x-stream-offset").Int64())
	}
	f.detach(handle)
	return offsets
}

func TestAMQP10StreamFilters(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-queue-type": "stream"}, 0, func(t *testing.T, f *receiverFixture) {
		const annotations, applicationProperties = 0x72, 0x74
		sender := f.AttachSender("/queues/q")
		var sentAt []time.Time
		for i, colour := range []string{"red", "blue", "red"} {
			<-time.After(10 * time.Millisecond) // on the simulated clock
			sentAt = append(sentAt, time.Now())
			f.Transfer(wire.Transfer{Handle: sender}, slices.Concat(
				codec.AppendDescriptor(nil, annotations), encodeMap(textEntry("x-stream-filter-value", colour)),
				v10test.Addressing{Subject: fmt.Sprint("order ", i)}.Section(),
				codec.AppendDescriptor(nil, applicationProperties), encodeMap(codec.AppendString(codec.AppendString(nil, "colour"), colour)),
				v10test.Data(nil)))
			v10test.Expect[*wire.Disposition](f.Session)
		}
		confirm, err := f.ch.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{Priority: 7, MessageId: "last", Headers: amqp091.Table{"colour": "red"}})
		nodetest.MustSucceed(t, err)
		confirm.Wait()

		text := func(s string) []byte { return codec.AppendString(nil, s) }
		first := namedFilter(offsetSpec, text("first"))
		for name, c := range map[string]struct {
			filters [][]byte
			want    []int64
		}{
			"none":           {nil, nil},
			"first":          {[][]byte{first}, []int64{0, 1, 2, 3}},
			"last":           {[][]byte{namedFilter(offsetSpec, codec.AppendSymbol(nil, "last"))}, []int64{3}},
			"next":           {[][]byte{namedFilter(offsetSpec, text("next"))}, nil},
			"ulong":          {[][]byte{namedFilter(offsetSpec, codec.AppendUlong(nil, 2))}, []int64{2, 3}},
			"int":            {[][]byte{namedFilter(offsetSpec, codec.AppendInt(nil, 3))}, []int64{3}},
			"timestamp":      {[][]byte{namedFilter(offsetSpec, codec.AppendTimestamp(nil, sentAt[1].UnixMilli()))}, []int64{1, 2, 3}},
			"age":            {[][]byte{namedFilter(offsetSpec, text("1h"))}, []int64{0, 1, 2, 3}},
			"no descriptor":  {[][]byte{textEntry(offsetSpec, "first")}, []int64{0, 1, 2, 3}},
			"value":          {[][]byte{first, namedFilter("rabbitmq:stream-filter", text("red"))}, []int64{0, 2}},
			"values":         {[][]byte{first, namedFilter("rabbitmq:stream-filter", codec.AppendArray(nil, codec.String, "green", "blue"))}, []int64{1}},
			"unfiltered":     {[][]byte{first, namedFilter("rabbitmq:stream-filter", text("blue")), namedFilter("rabbitmq:stream-match-unfiltered", []byte{codec.True})}, []int64{1, 3}},
			"properties":     {[][]byte{first, namedFilter("amqp:properties-filter", encodeMap(textEntry("subject", "&s:1")))}, []int64{1}},
			"application":    {[][]byte{first, numberedFilter(0x174, encodeMap(textEntry("colour", "red")))}, []int64{0, 2, 3}},
			"both":           {[][]byte{first, numberedFilter(0x173, encodeMap(textEntry("subject", "&p:order"))), numberedFilter(0x174, encodeMap(textEntry("colour", "red")))}, []int64{0, 2}},
			"SQL":            {[][]byte{first, sqlFilter("colour = 'blue' OR h.priority > 4 AND p.message_id = 'last'")}, []int64{1, 3}},
			"SQL of nothing": {[][]byte{first, namedFilter("amqp:sql-filter", text("colour = 'green'"))}, nil},
		} {
			if got := f.drainOffsets(c.filters...); !slices.Equal(got, c.want) {
				t.Errorf("%s: got the offsets %v, want %v", name, got, c.want)
			}
		}
	})
}

func TestAMQP10FilterThatCannotApplyRefusesTheLink(t *testing.T) {
	refused := func(f *receiverFixture, condition string, filters ...[]byte) {
		f.t.Helper()
		if _, answer := f.attachFiltered(filters...); answer.Source != nil {
			f.t.Fatalf("the link with %q is attached", filters)
		}
		f.expectDetach(condition)
	}
	selector := numberedFilter(0x0000468c00000004, codec.AppendString(nil, "a = 1"))
	withReceiver(t, nil, 0, func(t *testing.T, f *receiverFixture) {
		refused(f, wire.NotImplemented, selector)
		refused(f, wire.NotImplemented, sqlFilter("a = 1"))
		refused(f, wire.NotImplemented, textEntry(offsetSpec, "first"))
	})
	withReceiver(t, amqp091.Table{"x-queue-type": "stream"}, 0, func(t *testing.T, f *receiverFixture) {
		refused(f, wire.NotImplemented, selector)
		refused(f, wire.InvalidField, sqlFilter("a ="))
		refused(f, wire.InvalidField, sqlFilter("a"), textEntry("amqp:sql-filter", "b"))
		refused(f, wire.InvalidField, numberedFilter(0x173, encodeMap()))
		refused(f, wire.InvalidField, namedFilter(offsetSpec, []byte{codec.True}))
		refused(f, wire.PreconditionFailed, textEntry(offsetSpec, "soon"))
		refused(f, wire.InvalidField, namedFilter("rabbitmq:stream-filter", []byte{codec.List0}))
		refused(f, wire.InvalidField, textEntry("rabbitmq:stream-match-unfiltered", "yes"))
	})
}
