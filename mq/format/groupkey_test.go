package format

import (
	"testing"

	"warren/mq"
	"warren/mq/basic"
)

func TestGroupKeyIgnoresTheType(t *testing.T) {
	for want, values := range map[string][]any{
		"42":   {"42", []byte("42"), int8(42), uint8(42), int16(42), uint16(42), int32(42), uint32(42), int64(42), float32(42), 42.0},
		"-300": {"-300", int16(-300), int32(-300), int64(-300), -300.0},
		"200":  {uint8(200)},
		"0.5":  {float32(0.5), 0.5},
		"true": {true, "true"},
		"":     {nil, ""},

		"t\x01t\x00": {[]any{true, false}},
	} {
		for _, v := range values {
			c := Encode("", "q", basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: "other", Value: mq.Table{{Key: "k", Value: "x"}}}, {Key: "k", Value: v}}}, nil)
			scratch := make([]byte, 0, 32)
			if key, ok := GroupKey(c, "k", &scratch); string(key) != want || ok != (want != "") {
				t.Errorf("GroupKey of %T %v = %q, %v, want %q", v, v, key, ok, want)
			}
			if n := testing.AllocsPerRun(1000, func() { GroupKey(c, "k", &scratch) }); n > 0 {
				t.Errorf("GroupKey of %T allocates %v times", v, n)
			}
			if key, ok := GroupKey(c, "absent", &scratch); ok {
				t.Errorf("GroupKey of an absent header = %q", key)
			}
		}
	}
	if key, ok := GroupKey(Encode("", "q", basic.Properties{}, nil), "k", new([]byte)); ok {
		t.Errorf("GroupKey without headers = %q", key)
	}
}
