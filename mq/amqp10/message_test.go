package amqp10

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
)

func mustStore(t *testing.T, payload []byte, exchange, key string) mq.Content {
	t.Helper()
	var m Message
	if err := m.Parse(payload); err != nil {
		t.Fatal(err)
	}
	return m.ContentIn(nil, exchange, key)
}

// delivery is an encoded message in a form that does not depend on the encoding of its header and annotations.
type delivery struct {
	durable, firstAcquirer       bool
	priority, ttl, deliveryCount any
	annotations                  map[string]any
	bare                         string // with the footer
}

func splitDelivery(t *testing.T, b []byte) (d delivery) {
	t.Helper()
	d.annotations = map[string]any{}
	for len(b) > 0 {
		section, v, rest, ok := splitSection(b)
		if !ok {
			t.Fatalf("malformed section %q", b)
		}
		switch section {
		case sectionHeader:
			var f [headerFieldCount]codec.Value
			v.ReadFields(f[:])
			d.durable, d.firstAcquirer = f[fieldDurable].IsTrue(), f[fieldFirstAcquirer].IsTrue()
			d.priority, _ = convertScalar(f[fieldPriority])
			d.ttl, _ = convertScalar(f[fieldTTL])
			d.deliveryCount, _ = convertScalar(f[fieldDeliveryCount])
		case sectionAnnotations:
			for key, item := range v.Pairs() {
				c := newConverter(len(b))
				d.annotations[string(key.Data)], _ = c.headers.convert(item, 1)
			}
		case sectionDeliveryAnnotations:
		default:
			d.bare = string(b)
			return d
		}
		b = rest
	}
	return d
}

func TestParseRefusesInvalidMessages(t *testing.T) {
	emptyList, null := encodeCompound(codec.List), []byte{codec.Null}
	header, properties, value := encodeSection(sectionHeader, emptyList), encodeSection(sectionProperties, emptyList), encodeSection(sectionValue, null)
	deeplyNested := null
	for range codec.DepthMax {
		deeplyNested = encodeCompound(codec.List, deeplyNested)
	}
	for name, c := range map[string]struct {
		payload []byte
		want    mq.Code
	}{
		"text":                  {[]byte("hello"), mq.SyntaxError},
		"truncated":             {bodySection[:len(bodySection)-1], mq.SyntaxError},
		"out of order":          {slices.Concat(properties, header, bodySection), mq.SyntaxError},
		"properties twice":      {slices.Concat(properties, properties, bodySection), mq.SyntaxError},
		"two values":            {slices.Concat(value, value), mq.SyntaxError},
		"data and a value":      {slices.Concat(bodySection, value), mq.SyntaxError},
		"properties as a map":   {encodeSection(sectionProperties, encodeCompound(codec.Map)), mq.SyntaxError},
		"key without a value":   {messageWithAnnotations(encodeSymbol("x-a")), mq.SyntaxError},
		"too deep":              {messageWithAnnotations(encodeSymbol("x-a"), deeplyNested), mq.SyntaxError},
		"x-cc is no list":       {messageWithAnnotations(encodeSymbol("x-cc"), encodeString("a")), mq.PreconditionFailed},
		"x-cc has a number":     {messageWithAnnotations(encodeSymbol("x-cc"), encodeCompound(codec.List, codec.AppendInt(nil, 1))), mq.PreconditionFailed},
		"user-id is a number":   {encodeSection(sectionProperties, encodeCompound(codec.List, null, codec.AppendInt(nil, 1))), mq.PreconditionFailed},
		"large annotations":     {messageWithAnnotations(encodeSymbol("x-a"), encodeString(strings.Repeat("a", HeadBytesMax))), mq.ContentTooLarge},
		"endless data sections": {bytes.Repeat(bodySection, HeadBytesMax/4), mq.ContentTooLarge},
	} {
		if e, _ := errors.AsType[*mq.Error](new(Message).Parse(c.payload)); e == nil || e.Code != c.want {
			t.Errorf("%s: got %v, want the code %d", name, e, c.want)
		}
	}
}

func TestHeadIsNoValidAMQP091(t *testing.T) {
	if c := mustStore(t, bodySection, "", "q"); basic.Check(c.Properties()) == nil {
		t.Error("an AMQP 0-9-1 client could publish a stored Head")
	}
}

// Logs, segments and backups hold this encoding.
func TestStoredEncoding(t *testing.T) {
	const header, annotations, properties, application, data, footer = "005370c009034150077000000100", "a303782d6141", "005373c00401a10169", "005374c10502a1016b42", "005375a002", "005378c10100"
	c := mustStore(t, unhex(t, header+"005372c10702"+annotations+properties+application+data+"6869"+footer), "x", "k")
	want := unhex(t, "0178016b00000031"+"000101"+"0f07"+"00000100"+"06"+annotations+"09"+properties+"0a"+application+"06"+footer+data+"6869")
	if !bytes.Equal(c, want) {
		t.Errorf("got  %x\nwant %x", c, want)
	}
}

func TestStoreAndDeliverDoNotAllocate(t *testing.T) {
	payload := slices.Concat(
		encodeSection(sectionAnnotations, encodeCompound(codec.Map, encodeSymbol("x-a"), encodeString("b"))),
		encodeSection(sectionProperties, encodeCompound(codec.List, encodeString("id"))), bodySection)
	stored, delivered := make([]byte, 0, 256), make([]byte, 0, 256)
	if n := testing.AllocsPerRun(1000, func() {
		var m Message
		_ = m.Parse(payload)
		c := m.ContentIn(stored, "exchange", "key")
		AppendHead(delivered, c, true)
		ReadFields(c, &delivered)
	}); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func TestHeaderShowsEarlierDeliveries(t *testing.T) {
	plain := mustStore(t, bodySection, "", "q")
	dead, _ := WithDeath(plain, &Death{Queue: "q", Reason: "rejected"})
	counts := mq.Table{{Key: DeliveryCountKey, Value: int64(2)}, {Key: AcquiredCountKey, Value: int64(3)}}
	converted := encode091("", "q", basic.Properties{Present: basic.HasHeaders, Headers: counts}, nil)
	for name, c := range map[string]struct {
		content                mq.Content
		redelivered, wantFirst bool
		wantCount              uint32
	}{
		"new":                     {plain, false, true, 0},
		"released":                {WithCounts(plain, 0, 1), true, false, 0},
		"failed":                  {WithCounts(plain, 2, 3), true, false, 2},
		"published with counts":   {WithCounts(plain, 2, 3), false, true, 0},
		"dead letter with counts": {WithCounts(dead, 2, 2), false, false, 2},
		"failed AMQP 0-9-1":       {converted, true, false, 2},
		"republished AMQP 0-9-1":  {converted, false, true, 0},
	} {
		head, body, _ := AppendHead(nil, c.content, c.redelivered)
		if d := splitDelivery(t, append(head, body...)); d.firstAcquirer != c.wantFirst || d.deliveryCount != c.wantCount {
			t.Errorf("%s: first-acquirer = %v, delivery-count = %v; want %v, %d", name, d.firstAcquirer, d.deliveryCount, c.wantFirst, c.wantCount)
		}
	}
}

func TestDeathsAreCountedByQueueAndReason(t *testing.T) {
	header := encodeSection(sectionHeader, encodeCompound(codec.List, []byte{codec.True}, []byte{codec.Null}, codec.AppendUint(nil, 9)))
	c := mustStore(t, append(header, messageWithAnnotations(encodeSymbol("x-cc"), encodeCompound(codec.List, encodeString("cc")))...), "x", "k")
	c, _ = WithDeath(c, &Death{Queue: "a", Reason: "expired", AtMs: 1001, Exchange: "y"})
	c, _ = WithDeath(c, &Death{Queue: "b", Reason: "rejected", AtMs: 2002, Exchange: "z", Key: "l", Rekey: true, Trusted: true})
	c, _ = WithDeath(c, &Death{Queue: "a", Reason: "expired", AtMs: 3003, Exchange: "y", Trusted: true})
	want := []deathEntry{{"a", "expired", "x", 2, 1001, 3003, 9, []any{"k", "cc"}}, {"b", "rejected", "y", 1, 2002, 2002, -1, []any{"k", "cc"}}}
	if got := parseDeaths(lookup(ReadHead(c).annotations, annotationDeaths)); !reflect.DeepEqual(got, want) {
		t.Errorf("deaths = %+v, want %+v", got, want)
	}
	d := splitDelivery(t, AppendMessage(nil, c))
	if a := d.annotations; d.ttl != nil || a["x-cc"] != nil || a["x-first-death-exchange"] != "x" || a["x-last-death-exchange"] != "z" || a["x-routing-key"] != "l" {
		t.Errorf("delivery = %+v", d)
	}
	if _, deaths := WithDeath(c, &Death{Queue: "c", Reason: "maxlen"}); len(deaths) != 1 {
		t.Errorf("deaths = %v, want the untrusted ones replaced", deaths)
	}
}

// The broker trusts the x-death of its dead letters, for example when it moves one to its origin.
func TestPublisherCannotSupplyTheDeathsOfADeadLetter(t *testing.T) {
	cc := encodeCompound(codec.List, encodeString(string(make([]byte, headerBytesMax)))) // the real x-death exceeds the limit
	c := mustStore(t, slices.Concat(
		encodeSection(sectionAnnotations, encodeCompound(codec.Map, encodeSymbol("x-cc"), cc)),
		encodeSection(sectionApplication, encodeCompound(codec.Map, encodeString("x-death"), encodeString("forged"))),
	), "x", "k")
	c, _ = WithDeath(c, &Death{Queue: "q", Reason: "rejected"})
	h := ReadHead(c)
	if got, _ := h.Convert().Headers.Get("x-death"); got == "forged" {
		t.Error("x-death is the publisher's application property")
	}
}

func TestReturnAnnotations(t *testing.T) {
	a, large := encodeString("a"), encodeString(strings.Repeat("l", ReturnBytesMax-20))
	for name, c := range map[string]struct {
		entries, want [][]byte
		isRefused     bool
	}{
		"empty":               {},
		"string key":          {entries: [][]byte{encodeString("x-a"), a}, want: [][]byte{encodeSymbol("x-a"), a}},
		"repeated key":        {entries: [][]byte{encodeSymbol("x-a"), a, encodeSymbol("x-a"), encodeString("b")}, want: [][]byte{encodeSymbol("x-a"), a}},
		"the broker's keys":   {entries: [][]byte{encodeSymbol("x-opt-deaths"), a, encodeSymbol("x-cc"), a, encodeSymbol("x-delivery-count"), a}},
		"key without x-":      {entries: [][]byte{encodeSymbol("a"), a}, isRefused: true},
		"key without a value": {entries: [][]byte{encodeSymbol("x-a")}, isRefused: true},
		"too large":           {entries: [][]byte{encodeSymbol("x-a"), large, encodeSymbol("x-b"), large}, isRefused: true},
	} {
		got, err := ReturnAnnotations(codec.ValueOf(encodeCompound(codec.Map, c.entries...)))
		if (err != nil) != c.isRefused || !bytes.Equal(got, slices.Concat(c.want...)) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	latest := slices.Concat(encodeSymbol("x-new"), large)
	if got := CompactReturnAnnotations(slices.Concat(latest, encodeSymbol("x-old"), large)); !bytes.Equal(got, latest) {
		t.Errorf("%d bytes remain, want only the latest annotation", len(got))
	}
}

func FuzzBareMessageIsKept(f *testing.F) {
	for _, row := range readRecording(f, "to-0-9-1.txt") {
		f.Add(unhex(f, row[1]))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		var m Message
		if m.Parse(payload) != nil {
			return
		}
		c := m.ContentIn(make([]byte, 0, m.ContentBytes("x", "k")), "x", "k")
		dead, _ := WithDeath(WithStreamOffset(c, 1), &Death{Queue: "q", Reason: "rejected", Trusted: true})
		for _, c := range []mq.Content{c, FromStream(nil, payload, "s"), WithCounts(dead, 1, 2)} {
			delivered := AppendMessage(nil, c)
			if got, want := splitDelivery(t, delivered).bare, splitDelivery(t, payload).bare; got != want {
				t.Fatalf("bare message = %q, want %q", got, want)
			}
			if err := checkSections(delivered); err != nil {
				t.Fatalf("delivered %q: %v", delivered, err)
			}
			h := ReadHead(c)
			checkPublishable(t, encode091("", "", h.Convert(), nil))
		}
	})
}

// A backup can hold any bytes.
func FuzzStoredHead(f *testing.F) {
	for _, row := range readRecording(f, "to-0-9-1.txt") {
		c := FromStream(nil, unhex(f, row[1]), "s")
		f.Add(bytes.TrimPrefix(c.Properties(), []byte(marker)), c.Body())
	}
	f.Fuzz(func(t *testing.T, head, body []byte) {
		c := append(mq.NewContent("", "q", append([]byte(marker), head...), 0), body...)
		h, scratch := ReadHead(c), []byte(nil)
		checkPublishable(t, encode091("", "", h.Convert(), nil))
		h.GroupKey("a", &scratch)
		dead, _ := WithDeath(c, &Death{Trusted: true})
		if !bytes.Equal(dead.Body(), body) {
			t.Fatalf("body = %q, want %q", dead.Body(), body)
		}
		AppendMessage(nil, dead)
	})
}
