package pump

import (
	"testing"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestDedupValueIgnoresEmptyHeader(t *testing.T) {
	for identifies, values := range map[bool][]any{
		false: {nil, "", []byte{}, []any{}, mq.Table{}},
		true:  {"a", []byte{0}, []any{"a"}, mq.Table{{Key: "a"}}, int32(0)},
	} {
		for _, value := range values {
			content := format.Encode("", "", basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: "id", Value: value}}}, nil)
			if _, got := dedupValue(content, "id"); got != identifies {
				t.Errorf("%#v: got %t, want %t", value, got, identifies)
			}
		}
	}
}
