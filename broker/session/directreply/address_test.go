package directreply

import (
	"strings"
	"testing"

	"warren/mq"
)

func FuzzAddressRoundTrip(f *testing.F) {
	f.Add(Prefix + strings.Repeat("A", 38))
	f.Add(Prefix)
	f.Fuzz(func(t *testing.T, name string) {
		if a, ok := parseAddress(name); ok {
			if reparsed, ok := parseAddress(a.String()); !ok || reparsed != a {
				t.Errorf("%q parses as %+v, but after a round trip as %+v", name, a, reparsed)
			}
		}
	})
}

func TestIsReplyDoesNotAllocate(t *testing.T) {
	c := mq.NewContent("", "some-queue-with-a-name-of-some-length", []byte{0, 0}, 0)
	if n := testing.AllocsPerRun(100, func() { IsReply(c, nil) }); n > 0 {
		t.Errorf("IsReply allocates %v times, want 0", n)
	}
}
