package format

import (
	"slices"
	"testing"

	"warren/mq"
	"warren/mq/basic"
)

func TestReadSenderKeys(t *testing.T) {
	for _, c := range []struct {
		name   string
		p      basic.Properties
		keys   []string
		hasBCC bool
		err    string
	}{
		{"no headers", basic.Properties{Present: basic.HasType, Type: "CC"}, nil, false, ""},
		{"other headers", propertiesWithHeaders("a", "CC", "xCCx", keyList("k"), "cc", "k"), nil, false, ""},
		{"both", propertiesWithHeaders("BCC", keyList("b"), "CC", keyList("c", "d")), []string{"c", "d", "b"}, true, ""},
		{"no keys", propertiesWithHeaders("CC", []any(nil), "BCC", []any(nil)), nil, true, ""},
		{"non-strings are skipped", propertiesWithHeaders("CC", []any{"a", int32(1), []byte("b"), nil, "c"}), []string{"a", "c"}, false, ""},
		{"a string", propertiesWithHeaders("CC", "k"), nil, false, `invalid message: {unacceptable_type_in_header,"CC",longstr}`},
		{"a number", propertiesWithHeaders("BCC", int32(5)), nil, false, `invalid message: {unacceptable_type_in_header,"BCC",signedint}`},
		{"void", propertiesWithHeaders("CC", nil), nil, false, `invalid message: {unacceptable_type_in_header,"CC",void}`},
		{"CC is checked first", propertiesWithHeaders("BCC", "x", "CC", mq.Table{}), nil, false, `invalid message: {unacceptable_type_in_header,"CC",table}`},
	} {
		got, err := ReadSenderKeys(Encode("", "", c.p, nil))
		if c.err != "" {
			checkError(t, err, mq.PreconditionFailed, c.err)
			continue
		}
		var keys []string
		for _, k := range got.Keys {
			keys = append(keys, string(k))
		}
		if err != nil || !slices.Equal(keys, c.keys) || got.hasBCC != c.hasBCC {
			t.Errorf("%s: keys = %q, hasBCC = %v, err = %v; want %q, %v", c.name, keys, got.hasBCC, err, c.keys, c.hasBCC)
		}
	}
}

func TestReadSenderKeysWithoutCCDoesNotAllocate(t *testing.T) {
	for _, p := range []basic.Properties{{}, {Present: basic.HasDeliveryMode}, propertiesWithHeaders("a", "b", "trace-id", "0123456789")} {
		b := Encode("", "", p, nil)
		if n := testing.AllocsPerRun(100, func() {
			if keys, err := ReadSenderKeys(b); err != nil || keys.Keys != nil {
				t.Fatal(keys, err)
			}
		}); n != 0 {
			t.Errorf("%+v: %v allocations, want 0", p, n)
		}
	}
}

func propertiesWithHeaders(kv ...any) basic.Properties {
	p := basic.Properties{Present: basic.HasHeaders}
	for i := 0; i < len(kv); i += 2 {
		p.Headers = append(p.Headers, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return p
}

func keyList(keys ...string) (a []any) {
	for _, k := range keys {
		a = append(a, k)
	}
	return a
}
