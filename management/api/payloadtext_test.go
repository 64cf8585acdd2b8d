package api

import "testing"

func TestPayloadText(t *testing.T) {
	const value, none = "\x00\x53\x77", "no text"
	for name, c := range map[string]struct {
		start        string
		omittedBytes int
		want         string
	}{
		"string":                   {value + "\xa1\x03hé", 0, "hé"},
		"empty string":             {value + "\xa1\x00", 0, ""},
		"wide size":                {value + "\xb1\x00\x00\x00\x02hi", 0, "hi"},
		"text in a binary value":   {value + "\xa0\x02hi", 0, "hi"},
		"symbolic descriptor":      {"\x00\xa3\x11amqp:amqp-value:*\xa1\x02hi", 0, "hi"},
		"footer":                   {value + "\xa1\x02hi\x00\x53\x78\xc1\x01\x00", 0, "hi"},
		"truncated in a character": {value + "\xa1\x03h\xc3", 1, "h"},
		"truncated in the size":    {value + "\xb1\x00", 9, none},
		"size beyond the body":     {value + "\xb1\xff\xff\xff\xffhi", 0, none},
		"binary data":              {value + "\xa0\x01\xff", 0, none},
		"number":                   {value + "\x54\x41", 0, none},
		"other section":            {"\x00\x53\x75\xa0\x02hi", 0, none},
		"no section":               {"\xa1\x02hi", 0, none},
		"plain text":               {"hi", 0, none},
		"empty body":               {"", 0, none},
	} {
		got := none
		if text := PayloadText([]byte(c.start), len(c.start)+c.omittedBytes); text != nil {
			got = *text
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
