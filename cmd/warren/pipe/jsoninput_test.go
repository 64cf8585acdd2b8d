package pipe

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestJSONObjects(t *testing.T) {
	const indented = "{\n  \"body\": [\n    {\"a\": \"} \\\" \\\\\"},\n\n    {}\n  ]\n}\n"
	const compact = `{"body":[{"a":"} \" \\"},{}]}`
	for name, c := range map[string]struct{ in, want string }{
		"one line keeps its spaces":  {"\n{\"body\": [1, 2]}\n \n{}", `2:{"body": [1, 2]}|4:{}|`},
		"indented":                   {indented + indented, "1:" + compact + "|8:" + compact + "|"},
		"CRLF and a byte order mark": {"\ufeff" + strings.ReplaceAll(indented, "\n", "\r\n"), "1:" + compact + "|"},
		"CR":                         {strings.ReplaceAll(indented+"{}", "\n", "\r"), "1:" + compact + "|8:{}|"},
		"missing brace":              {"{\"a\":1\n{}\n{}\n", "1:{\"a\":1\n{}|3:{}|"},
		"missing quote":              {"{\"a\n{}\n", `1:{"a|2:{}|`},
		"cut off":                    {"{}\n{\n", "1:{}|2:{|"},
		"split number":               {"{\"a\":1\n2}", "1:{\"a\":1\n2}|"},
		"array":                      {"\n[\n{}\n]", "2:" + errJSONArray.Error() + "|"},
	} {
		if got := describeRecords(jsonObjects(strings.NewReader(c.in))); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestJSONObjectNeedsNoLaterInput(t *testing.T) {
	in := io.MultiReader(strings.NewReader("{\n}\n"), iotest.ErrReader(io.ErrNoProgress))
	if got, want := describeRecords(jsonObjects(in)), fmt.Sprintf("1:{}|3:%v|", io.ErrNoProgress); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
