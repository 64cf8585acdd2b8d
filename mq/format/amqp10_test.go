package format

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
)

// newAMQP10 returns a message in both encodings.
func newAMQP10(t *testing.T, p basic.Properties) (stored, converted mq.Content) {
	t.Helper()
	var m amqp10.Message
	if err := m.Parse(amqp10.AppendMessage(nil, Encode("x", "k", p, []byte("body")))); err != nil {
		t.Fatal(err)
	}
	stored = m.ContentIn(nil, "x", "k")
	return stored, withProperties(stored, Properties091(stored))
}

func sampleAMQP10(t *testing.T) (stored, converted mq.Content) {
	return newAMQP10(t, basic.Properties{
		Present:  basic.HasHeaders | basic.HasPriority | basic.HasExpiration | basic.HasMessageID | basic.HasCorrelationID | basic.HasUserID | basic.HasTimestamp,
		Priority: 3, Expiration: "70", MessageID: "urn:uuid:00010203-0405-0607-0809-0a0b0c0d0e0f", CorrelationID: "c", UserID: "guest",
		Headers: makeTable("CC", keyList("cc"), "n", int32(42), "f", 1.5, DelayHeader, int32(5), mq.StreamFilterHeader, "v", DedupHeader, "d"),
	})
}

func TestReadersAgreeOnBothEncodings(t *testing.T) {
	stored, converted := sampleAMQP10(t)
	for name, read := range map[string]func(mq.Content) any{
		"Headers":             func(c mq.Content) any { return Headers(c) },
		"UserID":              func(c mq.Content) any { return UserID(c) },
		"MessageID":           func(c mq.Content) any { return MessageID(c) },
		"CorrelationID":       func(c mq.Content) any { return CorrelationID(c) },
		"HasPriorityProperty": func(c mq.Content) any { return HasPriorityProperty(c) },
		"Timestamp":           func(c mq.Content) any { seconds, _ := Timestamp(c); return seconds },
		"TTL":                 func(c mq.Content) any { return TTL(c) },
		"StreamFilter":        func(c mq.Content) any { return StreamFilter(c) },
		"ReadSenderKeys":      func(c mq.Content) any { keys, _ := ReadSenderKeys(c); return keys },
		"RoutingKeys":         func(c mq.Content) any { return RoutingKeys(c, Headers(c)) },
		"Contains a UUID":     func(c mq.Content) any { return Contains(c, "0405-0607") },
		"Contains a number":   func(c mq.Content) any { return Contains(c, "42") },
		"integer GroupKey":    func(c mq.Content) any { key, _ := GroupKey(c, "n", new([]byte)); return key },
		"float GroupKey":      func(c mq.Content) any { key, _ := GroupKey(c, "f", new([]byte)); return key },
		"annotation GroupKey": func(c mq.Content) any { key, _ := GroupKey(c, DedupHeader, new([]byte)); return key },
		"DeliveryCount":       func(c mq.Content) any { return DeliveryCount(WithCounts(c, 2, 3)) },
		"PropertiesChecksum":  func(c mq.Content) any { return PropertiesChecksum(WithCounts(c, 2, 3)) },
	} {
		if got, want := read(stored), read(converted); !reflect.DeepEqual(got, want) || reflect.ValueOf(want).IsZero() {
			t.Errorf("%s = %v, want %v", name, got, want)
		}
	}
}

func TestEditsAgreeOnBothEncodings(t *testing.T) {
	stored, converted := sampleAMQP10(t)
	death := &Death{Queue: "q", Reason: "expired", AtMs: 5000, Exchange: "dlx"}
	for name, c := range map[string]struct {
		edit      func(mq.Content) mq.Content
		keepsBare bool
	}{
		"WithAddress":      {func(c mq.Content) mq.Content { return WithAddress(c, "y", "l") }, true},
		"WithCounts":       {func(c mq.Content) mq.Content { return WithCounts(WithCounts(c, 2, 3), 0, 4) }, true},
		"WithoutCounts":    {func(c mq.Content) mq.Content { return WithoutCounts(WithCounts(c, 2, 3)) }, true},
		"WithStreamOffset": {func(c mq.Content) mq.Content { return WithStreamOffset(WithStreamOffset(c, 1), 1000) }, true},
		"WithAnnotations": {func(c mq.Content) mq.Content {
			return WithAnnotations(c, string(amqp10.AppendAnnotation(nil, DedupHeader, "e")))
		}, true},
		"WithDeath":             {func(c mq.Content) mq.Content { letter, _ := WithDeath(c, death); return letter.Content }, true},
		"WithElapsedDelay":      {func(c mq.Content) mq.Content { c, _, _ = WithElapsedDelay(c); return c }, true},
		"HideBlindKeys":         {HideBlindKeys, true},
		"set an annotation":     {func(c mq.Content) mq.Content { return WithHeader(c, "x-a", "b") }, true},
		"remove an annotation":  {func(c mq.Content) mq.Content { return WithoutHeader(c, DelayHeader) }, true},
		"set another header":    {func(c mq.Content) mq.Content { return WithHeader(c, "n", "b") }, false},
		"remove another header": {func(c mq.Content) mq.Content { return WithoutHeader(c, "n") }, false},
		"WithoutProperty":       {func(c mq.Content) mq.Content { return WithoutProperty(c, basic.HasUserID) }, false},
		"WithoutCopies":         {WithoutCopies, true},
	} {
		got, want := c.edit(stored), c.edit(converted)
		if IsAMQP10(got) != c.keepsBare {
			t.Errorf("%s: keeps the encoding = %v", name, IsAMQP10(got))
		}
		if got, want := withSortedHeaders(t, got), withSortedHeaders(t, want); !bytes.Equal(got, want) {
			t.Errorf("%s:\ngot  %q\nwant %q", name, got, want)
		}
	}
}

func withSortedHeaders(t *testing.T, c mq.Content) mq.Content {
	p, err := Decode(c)
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(p.Headers, func(a, b mq.Field) int { return bytes.Compare([]byte(a.Key), []byte(b.Key)) })
	return withProperties(c, basic.Append(nil, p))
}

// The conversion omits such an ID, but an AMQP 1.0 consumer receives it.
func TestUserIDIncludesUnconvertibleID(t *testing.T) {
	for _, id := range []string{"admin\x00", ""} {
		if stored, _ := newAMQP10(t, basic.Properties{Present: basic.HasUserID, UserID: id}); UserID(stored) == nil || string(UserID(stored)) != id {
			t.Errorf("UserID = %q, want %q", UserID(stored), id)
		}
	}
}

func TestGroupIDIsKeyUnlessHeaderIsSet(t *testing.T) {
	stored, _ := newAMQP10(t, basic.Properties{Present: basic.HasAppID | basic.HasHeaders, AppID: "group", Headers: makeTable("set", "own", "empty", "")})
	for header, want := range map[string]string{"set": "own", "empty": "group", "absent": "group"} {
		if key, _ := GroupKey(stored, header, new([]byte)); string(key) != want {
			t.Errorf("key for the header %q = %q, want %q", header, key, want)
		}
	}
}
