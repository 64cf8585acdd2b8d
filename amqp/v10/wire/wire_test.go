package wire

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"warren/mq/amqp10/codec"
)

func samples() []Performative {
	b, start := codec.Begin(nil, codec.Map)
	properties := codec.ValueOf(codec.Finish(codec.AppendLong(codec.AppendSymbol(b, "key"), 7), start, 2))
	e := &Error{Condition: NotFound, Description: strings.Repeat("long ", 60), Info: properties}
	terminus := Terminus{"/queues/q", true, 2, "never", 9, true, properties, Symbols("a", "b")}
	return []Performative{
		&Open{"id", "vhost:v", 512, 3, 1000, Symbols("o"), Symbols("d"), properties},
		&Begin{Some(1), 2, 3, 4, 5, Symbols("o"), Symbols("d"), properties},
		&Attach{
			"name", 1, Receiver, SenderSettled, ReceiverSecond, &Source{terminus, "copy", properties, State{Kind: Released}, Symbols("x")},
			&Target{Terminus: terminus}, Some(0), 1 << 40, Symbols("o"), Symbols("d"), properties,
		},
		&Attach{Target: &Target{Coordinator: true, Terminus: Terminus{Capabilities: Symbols("amqp:local-transactions")}}},
		&Flow{Some(1), 2, 3, 4, Some(5), Some(6), Some(7), Some(8), true, true, properties},
		&Transfer{1, Some(2), []byte("tag"), Some(0), true, true, State{Transactional: true, TxnID: []byte("t")}, true, true},
		&Disposition{Receiver, 1, 2, true, State{Kind: Modified, DeliveryFailed: true, UndeliverableHere: true, Annotations: properties}},
		&Disposition{Sender, 1, 1, true, State{Kind: Rejected, Error: e, Transactional: true, TxnID: []byte("t")}},
		&Disposition{State: State{Kind: Declared, TxnID: []byte("t")}},
		&Detach{1, true, e}, &End{e}, &Close{e}, &Close{},
		&SASLMechanisms{Symbols("PLAIN")}, &SASLInit{"PLAIN", []byte("r"), "h"}, &SASLChallenge{[]byte("c")},
		&SASLResponse{[]byte("r")}, &SASLOutcome{SASLAuth},
	}
}

func TestFramesRoundTrip(t *testing.T) {
	for _, p := range samples() {
		encoded := AppendFrame(nil, 7, p, []byte("payload"))
		r := NewReader(iotest.OneByteReader(bytes.NewReader(encoded)), 1024)
		f, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		parsed, payload, err := new(Parser).Parse(f.Body)
		if err != nil || !bytes.Equal(AppendFrame(nil, f.Channel, parsed, payload), encoded) {
			t.Errorf("%+v was parsed as %+v, %v", p, parsed, err)
		}
		if _, err := r.Next(); err != io.EOF {
			t.Errorf("after the frame: %v", err)
		}
	}
}

func TestParseAppliesDefaults(t *testing.T) {
	p, _, err := new(Parser).Parse([]byte("\x00\xa3\x0eamqp:open:list\xc0\x04\x01\xa1\x01c"))
	if o, ok := p.(*Open); !ok || o.ContainerID != "c" || o.MaxFrameSize != 1<<32-1 || o.ChannelMax != 65535 {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestMalformedInput(t *testing.T) {
	frame := func(body string) string {
		b, start := BeginFrame(nil, 0)
		return string(FinishFrame(append(b, body...), start))
	}
	for name, c := range map[string]struct{ input, condition string }{
		"too large":         {"\xff\xff\xff\xff\x02\x00\x00\x00", FramingError},
		"too small":         {"\x00\x00\x00\x04\x02\x00\x00\x00", FramingError},
		"body in header":    {"\x00\x00\x00\x08\x01\x00\x00\x00", FramingError},
		"no performative":   {frame("\x40"), DecodeError},
		"unknown code":      {frame("\x00\x53\x19\x45"), DecodeError},
		"mandatory field":   {frame("\x00\x53\x14\x45"), DecodeError},
		"wrong type":        {frame("\x00\x53\x14\xc0\x02\x01\x41"), DecodeError},
		"truncated field":   {frame("\x00\x53\x14\xc0\x02\x01\x70"), DecodeError},
		"unknown state":     {frame("\x00\x53\x15\xc0\x09\x05\x41\x43\x40\x41\x00\x53\x7f\x45"), DecodeError},
		"billions of items": {frame("\x00\x53\x40\xc0\x0b\x01\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40"), DecodeError},
	} {
		f, err := NewReader(strings.NewReader(c.input), 512).Next()
		if err == nil {
			_, _, err = new(Parser).Parse(f.Body)
		}
		if e, ok := errors.AsType[*Error](err); !ok || e.Condition != c.condition {
			t.Errorf("%s: got %v, want %s", name, err, c.condition)
		}
	}
}

func TestMessagePathDoesNotAllocate(t *testing.T) {
	var p Parser
	buf := make([]byte, 0, 256)
	allocs := testing.AllocsPerRun(1000, func() {
		_, _, err1 := p.Parse((&Transfer{DeliveryID: Some(1000), DeliveryTag: []byte("tag")}).Append(buf))
		_, _, err2 := p.Parse((&Disposition{Last: 9, State: State{Kind: Accepted}}).Append(buf))
		_, _, err3 := p.Parse((&Flow{Handle: Some(1)}).Append(buf))
		if err1 != nil || err2 != nil || err3 != nil {
			t.Error(err1, err2, err3)
		}
	})
	if allocs > 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func FuzzParse(f *testing.F) {
	for _, p := range samples() {
		f.Add(p.Append(nil))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		p, _, err := new(Parser).Parse(body)
		if err != nil {
			return
		}
		encoded := p.Append(nil)
		if o, ok := p.(*Open); ok && o.MaxFrameSize == 0 {
			return // encoded as the default
		}
		again, _, err := new(Parser).Parse(encoded)
		if err != nil || !bytes.Equal(again.Append(nil), encoded) {
			t.Fatalf("%+v was parsed again as %+v, %v", p, again, err)
		}
	})
}
