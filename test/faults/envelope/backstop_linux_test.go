package envelope

import (
	"path/filepath"
	"testing"

	"warren/internal/budget"
	"warren/test/harness"
)

// accountLoads has a load for each memory account that would make its holder exceed the memory of a node.
var accountLoads = map[budget.Holder]string{
	budget.Publishes:        "messages=40 size=12000000 publishers=40",
	budget.Transactions:     "messages=40000 size=10000 publishers=40 publishing=transactions batch=1000",
	budget.Outboxes:         "nodes=3 messages=50000 size=8000 publishers=50 publishing=unconfirmed event=freeze",
	budget.RaftLog:          "nodes=3 messages=24 size=4000000 publishers=24 queues=6 start=late",
	budget.Bodies:           "messages=40000 size=10000 start=late",
	budget.MemoryQueues:     "messages=40000 size=10000 kind=transient start=late",
	budget.Handovers:        "messages=20 size=1000000 queues=20 ttl=1000 dead=durable start=late",
	budget.StreamReads:      "messages=4 size=900000 kind=stream consumers=400 connections=40 prefetch=1 start=late reading=stalled",
	budget.MessageKeys:      "messages=100000 queues=20 keys=100000 start=late reading=stalled acks=multiple",
	budget.Deliveries:       "messages=80 size=65536 queues=80 connections=80 start=late reading=stalled",
	budget.Links:            "messages=10 size=1000000 link=shovel queues=40 start=late",
	budget.Backlogs:         "nodes=3 messages=50000 size=8000 publishers=100 publishing=unconfirmed event=freeze channels=10",
	budget.Unacknowledged:   "messages=3000000 reading=withholding acks=multiple",
	budget.RetainedTopics:   "messages=1000000 size=1 publishers=8 via=mqtt protocol=mqtt subscribers=retained start=late",
	budget.BlockedPublishes: "quota=64 messages=600 size=500000 publishers=400 start=late prefetch=10",
}

func TestEveryAccountHasALoad(t *testing.T) {
	for _, account := range budget.New(0).Usage() {
		line, exists := accountLoads[account.Holder]
		_, err := Parse(line)
		if !exists || err != nil {
			t.Errorf("%v has the load %q: %v", account.Holder, line, err)
		}
	}
}

// TestBackstop is run by ./test.sh backstop.
func TestBackstop(t *testing.T) {
	binary, loads := harness.Binary(t), map[string]Load{}
	for holder, line := range accountLoads {
		l, _ := Parse(line) // see TestEveryAccountHasALoad
		l.accountOff = holder.String()
		loads["without "+l.accountOff] = l
	}
	for _, objects := range []string{floodConnections, floodChannels, floodConsumers, floodBindings} {
		l := defaultLoad()
		l.flood = objects
		loads["flood of "+objects] = l
	}
	for name, l := range loads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(reportsDir(), t.Name())
			result := Run(t, binary, l, dir)
			t.Logf("%d MiB, %.0f s of CPU", result.PeakMemory>>20, result.CPU.Seconds())
			if result.Violation != nil {
				t.Errorf("%s: %s; see %s", result.Violation.Kind, result.Violation.Detail, dir)
			}
		})
	}
}
