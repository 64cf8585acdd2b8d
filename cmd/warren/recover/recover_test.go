package recover

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/node/recovery"
)

// preview returns the lines of a plan's preview, with single spaces between the columns.
func preview(t *testing.T, p *recovery.Plan, allQueues bool) (lines []string) {
	t.Helper()
	var out strings.Builder
	if err := printPlan(&out, p, allQueues); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines
}

func TestPreviewListsQueuesWorstFirst(t *testing.T) {
	got := preview(t, &recovery.Plan{
		Names: map[string]string{"a": "warren@a"}, Survivors: []string{"a"},
		Groups: []recovery.Outcome{
			{Alone: "a"}, {Group: 1, Queues: 1}, {Group: 2, Alone: "a", Queues: 1}, {Group: 3, Alone: "a", Old: true, Queues: 1},
			{Group: 4, Old: true, Queues: 7}, {Group: 5, Gone: true, Queues: 2}, {Group: 6, Gone: true},
		},
		Contents: map[uint64][]recovery.Queue{
			1: {{VHost: "/", Name: "safe"}}, 2: {{VHost: "/", Name: "events", Kind: "stream"}}, 3: {{VHost: "/", Name: "a\x1b\tb"}},
			5: {{VHost: "shop", Name: "orders"}, {VHost: "/", Name: "later", Kind: "exchange"}},
		},
	}, false)
	want := []string{
		"Survivors: warren@a", "Lost nodes, to be removed from the cluster: none", "",
		"The metadata (users, vhosts, queues, exchanges, bindings and policies) is recovered from the replica on warren@a.",
		"Possible data loss: recent changes that had not reached this replica", "",
		"VHOST QUEUE RECOVERED FROM POSSIBLE DATA LOSS",
		"/ later (exchange) no replica all messages; the queue is recreated empty",
		"shop orders no replica all messages; the queue is recreated empty",
		"(7 of group 4; a report from an older version has no names) an outdated replica all changes since the queue's replicas moved to the lost nodes",
		`/ "a\x1b\tb" an outdated replica on warren@a all changes since the queue's replicas moved to the lost nodes`,
		"/ events (stream) the replica on warren@a recent changes that had not reached this replica",
		"/ safe a majority of its replicas none", "",
		"Queues that lose all messages: 2. That can lose some: 9. That lose nothing: 1.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("preview:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestPreviewOfManyQueuesIsBounded(t *testing.T) {
	const queues = 5000
	p := &recovery.Plan{
		Groups:   []recovery.Outcome{{Group: 1, Gone: true, Queues: queues}, {Group: 2, Alone: "a", Queues: 1}},
		Contents: map[uint64][]recovery.Queue{2: {{VHost: "/", Name: "recent"}}},
	}
	for i := range queues {
		p.Contents[1] = append(p.Contents[1], recovery.Queue{VHost: "/", Name: fmt.Sprint("q", i)})
	}
	short := strings.Join(preview(t, p, false), "\n")
	if strings.Count(short, "no replica") != queuesShownMax || !strings.Contains(short, "/ recent") || !strings.Contains(short, "and 4950 more. To list them, add --all-queues") {
		t.Errorf("want %d lost queues, the other kind of loss, and the number of the rest:\n%s", queuesShownMax, short)
	}
	if n := strings.Count(strings.Join(preview(t, p, true), "\n"), "no replica"); n != queues {
		t.Errorf("--all-queues lists %d lost queues, want %d", n, queues)
	}
}
