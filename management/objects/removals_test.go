package objects

import (
	"slices"
	"strings"
	"testing"

	"warren/management/api"
	"warren/mq"
)

func TestZeroRemovalCountersOmitted(t *testing.T) {
	n := newTestNode()
	n.LedQueues[2].Removals = api.Removals{Present: 7, Removed: mq.Removals{mq.Expired: 2}}
	var b strings.Builder
	if err := WriteAll(&b, n); err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(strings.Split(b.String(), "\n"), func(line string) bool { return !strings.HasPrefix(line, "warren_queue_messages_") })
	want := []string{
		`warren_queue_messages_enqueued_total{vhost="v",queue="orders"} 9`,
		`warren_queue_messages_removed_total{vhost="v",queue="orders",reason="expired"} 2`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
