package wire

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// parse returns the bytes of a text in which hexadecimal digits alternate with 'quoted' characters.
func parse(text string) (b []byte) {
	for i, part := range strings.Split(text, "'") {
		if i%2 == 1 {
			b = append(b, part...)
			continue
		}
		decoded, err := hex.DecodeString(strings.ReplaceAll(part, " ", ""))
		if err != nil {
			panic(err)
		}
		b = append(b, decoded...)
	}
	return b
}

// frame returns a packet for a text without its remaining length.
func frame(text string) []byte {
	b := parse(text)
	return append(appendVarInt(b[:1:1], len(b)-1), b[1:]...)
}

var validPackets = []struct {
	version Version
	text    string
	packet  Packet
}{
	{V31, "10 0006'MQIsdp' 03 02 003c 0001'c'", &Connect{Version: V31, CleanStart: true, KeepAlive: 60, ClientID: "c"}},
	{V311, "10 0004'MQTT' 04 f4 0000 0000 0001't' 0001 ff 0001'u' 0001 00", &Connect{
		Version: V311, Will: &Will{Topic: "t", Payload: []byte{0xFF}, QoS: 2, Retain: true}, HasUser: true, User: "u", HasPassword: true, Password: "\x00",
	}},
	{V5, "10 0004'MQTT' 05 44 0001 03 21000a 0001'c' 05 1800000007 0001't' 0000 0001'p'", &Connect{
		Version: V5, KeepAlive: 1, ClientID: "c", Properties: Properties{}.WithInt(ReceiveMaximum, 10), HasPassword: true, Password: "p",
		Will: &Will{Topic: "t", Payload: []byte{}, Properties: Properties{}.WithInt(WillDelayInterval, 7)},
	}},
	{V31, "10 0006'MQIsdp' 83 00 0000 0001'c'", &Connect{Version: V31, IsBridge: true, ClientID: "c"}},
	{V311, "10 0004'MQTT' 84 00 0000 0001 09", &Connect{Version: V311, IsBridge: true, ClientID: "\t"}},
	{V311, "30 0005 c285 efbfbf", &Publish{Topic: []byte("\u0085\uffff"), Payload: []byte{}}},
	{V5, "30 0001'a' 03 080000", &Publish{Topic: []byte("a"), Payload: []byte{}, Properties: Properties{}.WithString(ResponseTopic, "")}},
	{V311, "20 01 00", &Connack{SessionPresent: true}},
	{V311, "20 00 04", &Connack{Reason: BadUserNameOrPassword}},
	{V5, "20 00 87 04 1f0001'x'", &Connack{Reason: NotAuthorized, Properties: Properties{}.WithString(ReasonString, "x")}},
	{V311, "31 0003'a/b' 'hi'", &Publish{Topic: []byte("a/b"), Payload: []byte("hi"), Retain: true}},
	{V311, "30 0004 efbbbf'a'", &Publish{Topic: []byte("\uFEFFa"), Payload: []byte{}}},
	{V5, "3c 0000 0102 0f 230001 0b8001 0b01 260001'k'0001'v' 'x'", &Publish{
		Topic: []byte{}, Payload: []byte("x"), QoS: 2, Dup: true, ID: 258,
		Properties: Properties{}.WithInt(TopicAlias, 1).WithInt(SubscriptionIdentifier, 128).WithInt(SubscriptionIdentifier, 1).WithUser("k", "v"),
	}},
	{V311, "40 0001", &Ack{Kind: TypePuback, ID: 1}},
	{V5, "50 0001 97", &Ack{Kind: TypePubrec, ID: 1, Reason: QuotaExceeded}},
	{V5, "62 ffff", &Ack{Kind: TypePubrel, ID: 65535}},
	{V5, "70 0001 00 03 1f0000", &Ack{Kind: TypePubcomp, ID: 1, Properties: Properties{}.WithBytes(ReasonString, nil)}},
	{V311, "82 0001 0001'#' 02 0001'a' 00", &Subscribe{ID: 1, Subscriptions: []Subscription{{Filter: "#", QoS: 2}, {Filter: "a"}}}},
	{V5, "82 0001 00 0001'+' 2d", &Subscribe{ID: 1, Subscriptions: []Subscription{{"+", 1, true, true, 2}}}},
	{V311, "90 0001 02 80", &Suback{ID: 1, Reasons: []Reason{GrantedQoS2, UnspecifiedError}}},
	{V5, "a2 0001 00 0001'a'", &Unsubscribe{ID: 1, Filters: []string{"a"}}},
	{V311, "b0 0001", &Unsuback{ID: 1}},
	{V5, "b0 0001 00 11", &Unsuback{ID: 1, Reasons: []Reason{NoSubscriptionExisted}}},
	{V311, "c0", &Pingreq{}},
	{V5, "d0", &Pingresp{}},
	{V311, "e0", &Disconnect{}},
	{V5, "e0 04", &Disconnect{Reason: DisconnectWithWill}},
	{V5, "f0 19 04 150001'm'", &Auth{Reason: Reauthenticate, Properties: Properties{}.WithString(AuthenticationMethod, "m")}},
}

func TestEncoding(t *testing.T) {
	for _, tt := range validPackets {
		want := frame(tt.text)
		if got := Append([]byte("x"), tt.version, tt.packet)[1:]; !bytes.Equal(got, want) {
			t.Errorf("%+v: encoded as %x, want %x", tt.packet, got, want)
		}
		if got, err := Decode(want, tt.version); err != nil || !reflect.DeepEqual(got, tt.packet) {
			t.Errorf("%s: decoded as %+v, %v; want %+v", tt.text, got, err, tt.packet)
		}
	}
}

func TestOlderVersionsGetTheirOwnCodes(t *testing.T) {
	for text, p := range map[string]Packet{
		"20 00 03":   &Connack{Reason: QuotaExceeded, Properties: Properties{}.WithString(ReasonString, "x")},
		"20 00 00":   &Connack{SessionPresent: true},
		"40 0001":    &Ack{Kind: TypePuback, ID: 1, Reason: NoMatchingSubscribers},
		"90 0001 80": &Suback{ID: 1, Reasons: []Reason{NotAuthorized}},
		"b0 0001":    &Unsuback{ID: 1, Reasons: []Reason{NoSubscriptionExisted}},
	} {
		if got := Append(nil, V31, p); !bytes.Equal(got, frame(text)) {
			t.Errorf("%+v: encoded as %x, want %s", p, got, text)
		}
	}
}

func TestVersion31IsLenient(t *testing.T) {
	for _, text := range []string{"8a 0001 0001'a' 00", "6a 0001", "10 0006'MQIsdp' 03 c0 0000 0001'c'"} {
		if _, err := Decode(frame(text), V31); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestPaddedLengthIsValidBefore5(t *testing.T) {
	for v, text := range map[Version]string{0: "10 8c00 0004'MQTT' 04 02 0000 0000", V31: "c0 8000", V311: "30 83808000 0001'a'"} {
		if _, err := Decode(parse(text), v); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

var invalidPackets = []struct {
	name    string
	version Version
	text    string
	want    Reason
}{
	{"PUBLISH first", 0, "30 0001'a'", ProtocolError},
	{"type 0", V5, "00", ProtocolError},
	{"AUTH in 3.1.1", V311, "f0", ProtocolError},
	{"flags of CONNECT", 0, "11 0004'MQTT' 04 02 0000 0000", MalformedPacket},
	{"flags of SUBSCRIBE", V311, "80 0001 0001'a' 00", MalformedPacket},
	{"flags of PUBREL", V5, "60 0001", MalformedPacket},
	{"PINGREQ with a body", V5, "c0 00", MalformedPacket},
	{"protocol name", 0, "10 0004'MQTX' 04 02 0000 0000", ProtocolError},
	{"protocol level", 0, "10 0004'MQTT' 06 02 0000 0000", UnsupportedProtocolVersion},
	{"bridge in 5.0", 0, "10 0004'MQTT' 85 02 0000 00 0000", UnsupportedProtocolVersion},
	{"level of another name", 0, "10 0004'MQTT' 03 02 0000 0000", UnsupportedProtocolVersion},
	{"reserved connect flag", 0, "10 0004'MQTT' 04 03 0000 0000", MalformedPacket},
	{"will QoS 3", 0, "10 0004'MQTT' 04 1e 0000 0000 0001't' 0000", MalformedPacket},
	{"will retain without a will", 0, "10 0004'MQTT' 04 22 0000 0000", ProtocolError},
	{"wildcard in a will", 0, "10 0004'MQTT' 04 06 0000 0000 0001'#' 0000", ProtocolError},
	{"password without a user", 0, "10 0004'MQTT' 04 42 0000 0000 0000", ProtocolError},
	{"missing user", 0, "10 0004'MQTT' 04 82 0000 0000", MalformedPacket},
	{"user without its flag", 0, "10 0004'MQTT' 04 02 0000 0000 0001'u'", MalformedPacket},
	{"Receive Maximum 0", 0, "10 0004'MQTT' 05 02 0000 03 210000 0000", ProtocolError},
	{"Maximum Packet Size 0", 0, "10 0004'MQTT' 05 02 0000 05 2700000000 0000", ProtocolError},
	{"flag 2", 0, "10 0004'MQTT' 05 02 0000 02 1702 0000", ProtocolError},
	{"data without a method", 0, "10 0004'MQTT' 05 02 0000 03 160000 0000", ProtocolError},
	{"session of a refusal", V311, "20 01 05", ProtocolError},
	{"QoS 3", V311, "36 0001'a' 0001", MalformedPacket},
	{"DUP at QoS 0", V311, "38 0001'a'", MalformedPacket},
	{"packet id 0", V311, "32 0001'a' 0000", ProtocolError},
	{"empty topic", V5, "30 0000 00", ProtocolError},
	{"wildcard in a topic", V311, "30 0003'a/+'", MalformedPacket},
	{"U+0000", V311, "30 0001 00", MalformedPacket},
	{"surrogate", V311, "30 0003 eda080", MalformedPacket},
	{"overlong UTF-8", V311, "30 0002 c0af", MalformedPacket},
	{"long string", V311, "30 0002'a'", MalformedPacket},
	{"no properties", V5, "30 0001'a'", MalformedPacket},
	{"padded property length", V5, "30 0001'a' 8000", MalformedPacket},
	{"property beyond its list", V5, "30 0001'a' 02 0200 000001", MalformedPacket},
	{"unknown property", V5, "30 0001'a' 02 7f00", MalformedPacket},
	{"misplaced property", V5, "30 0001'a' 05 1100000001", MalformedPacket},
	{"repeated property", V5, "30 0001'a' 04 0101 0101", ProtocolError},
	{"invalid user property", V5, "30 0001'a' 06 26 0001ff 0000", MalformedPacket},
	{"Topic Alias 0", V5, "30 0001'a' 03 230000", TopicAliasInvalid},
	{"wildcard in a Response Topic", V5, "30 0001'a' 04 080001'#'", ProtocolError},
	{"reason in 3.1.1", V311, "40 0001 00", MalformedPacket},
	{"reason of another packet", V5, "40 0001 92", ProtocolError},
	{"no subscription", V311, "82 0001", ProtocolError},
	{"subscription QoS 3", V5, "82 0001 00 0001'a' 03", ProtocolError},
	{"Retain Handling 3", V5, "82 0001 00 0001'a' 30", ProtocolError},
	{"reserved option", V5, "82 0001 00 0001'a' 40", MalformedPacket},
	{"option of 5.0", V311, "82 0001 0001'a' 04", MalformedPacket},
	{"Subscription Identifier 0", V5, "82 0001 02 0b00 0001'a' 00", ProtocolError},
	{"two Subscription Identifiers", V5, "82 0001 04 0b01 0b02 0001'a' 00", ProtocolError},
	{"no filter", V5, "a2 0001 00", ProtocolError},
	{"too many filters", V311, "a2 0001" + strings.Repeat("0001'a'", FiltersMax+1), QuotaExceeded},
	{"DISCONNECT with a body in 3.1.1", V311, "e0 00", MalformedPacket},
}

func reasonOf(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return Success
}

func TestInvalidPackets(t *testing.T) {
	for _, tt := range invalidPackets {
		if _, err := Decode(frame(tt.text), tt.version); reasonOf(err) != tt.want {
			t.Errorf("%s: err = %v, want %v", tt.name, err, tt.want)
		}
	}
}

func newReader(v Version, r io.Reader) *Reader {
	reader := NewReader(r, 1<<20)
	reader.Version = v
	return reader
}

func TestReaderRejectsHeaderWithoutReadingBody(t *testing.T) {
	for text, want := range map[string]Reason{
		"30 808040": PacketTooLarge, "30 80808080": MalformedPacket, "30 8100": MalformedPacket, "41": MalformedPacket, "c0 7f": MalformedPacket,
	} {
		if _, err := newReader(V5, bytes.NewReader(parse(text))).Next(); reasonOf(err) != want {
			t.Errorf("%s: err = %v, want %v", text, err, want)
		}
	}
}

func TestReaderBufferGrowsOnlyWithInput(t *testing.T) {
	r := newReader(V5, bytes.NewReader(append(parse("30 808020"), make([]byte, 3000)...)))
	if _, err := r.Next(); err != io.ErrUnexpectedEOF || r.BufferBytes() > 2*3004 {
		t.Errorf("err = %v with a buffer of %d bytes, after 3004 bytes of input", err, r.BufferBytes())
	}
}

func TestReaderAdoptsVersionOfInvalidConnect(t *testing.T) {
	r := newReader(0, bytes.NewReader(frame("10 0004'MQTT' 05 03")))
	if _, err := r.Next(); reasonOf(err) != MalformedPacket || r.Version != V5 {
		t.Errorf("err = %v, version = %v", err, r.Version)
	}
}

func TestFrequentPacketsDoNotAllocate(t *testing.T) {
	publish := &Publish{Topic: []byte("a/b"), Payload: make([]byte, 200), QoS: 1, ID: 1, Properties: Properties{}.WithInt(TopicAlias, 1).WithUser("k", "v")}
	input := bytes.NewReader(nil)
	r, buf := newReader(V5, input), make([]byte, 0, 1024)
	allocations := testing.AllocsPerRun(100, func() {
		input.Reset(AppendAck(Append(buf, V5, publish), V5, TypePuback, 1, NoMatchingSubscribers))
		p, _ := r.Next()
		alias, _ := p.(*Publish).Properties.Int(TopicAlias)
		if p, _ = r.Next(); alias != 1 || p.(*Ack).Reason != NoMatchingSubscribers {
			t.Fatal("the packets changed")
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations, want none", allocations)
	}
}

func TestPropertyIterators(t *testing.T) {
	p := Properties{}.WithUser("k", "1").WithInt(SubscriptionIdentifier, VarIntMax).WithUser("k", "2").WithInt(SubscriptionIdentifier, 3)
	users := ""
	for name, value := range p.Users() {
		users += string(name) + string(value)
	}
	if ids := slices.Collect(p.Ints(SubscriptionIdentifier)); users != "k1k2" || !slices.Equal(ids, []uint32{VarIntMax, 3}) {
		t.Errorf("users %q, identifiers %v", users, ids)
	}
}

// FuzzReader checks that the result does not depend on how the input is split, and that each accepted packet
// survives another encoding.
func FuzzReader(f *testing.F) {
	for _, tt := range validPackets {
		f.Add(uint8(tt.version), frame(tt.text))
	}
	for _, tt := range invalidPackets {
		if b := frame(tt.text); len(b) < 100 {
			f.Add(uint8(tt.version), b)
		}
	}
	f.Fuzz(func(t *testing.T, version uint8, input []byte) {
		v := [...]Version{0, V5, V311, V31, V311, V5}[version%6]
		whole, split := newReader(v, bytes.NewReader(input)), newReader(v, iotest.OneByteReader(bytes.NewReader(input)))
		for {
			p, err := whole.Next()
			if other, otherErr := split.Next(); !reflect.DeepEqual(p, other) || !reflect.DeepEqual(err, otherErr) {
				t.Fatalf("%+v, %v at once, but %+v, %v by bytes", p, err, other, otherErr)
			}
			if err != nil {
				return
			}
			encoded := Append(nil, whole.Version, p)
			if again, err := Decode(encoded, whole.Version); err != nil || !reflect.DeepEqual(p, again) {
				t.Fatalf("%+v became %+v, %v", p, again, err)
			}
			if publish, ok := p.(*Publish); ok && publish.Size(whole.Version) != len(encoded) {
				t.Fatalf("Size = %d, want %d", publish.Size(whole.Version), len(encoded))
			}
		}
	})
}
