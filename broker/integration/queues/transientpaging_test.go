package queues

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/mq/queuearg"
)

const transientBacklog = 3000

// pagedTransient is the transient queue "q" on owner, with a client on another node.
type pagedTransient struct {
	*brokertest.Cluster
	owner  *brokertest.Node
	client *brokertest.Client
}

func withTransientQueue(t *testing.T, args mq.Table, test func(t *testing.T, p pagedTransient)) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
		h.AwaitLeaders(t)
		p := pagedTransient{Cluster: h, owner: h.Nodes[1], client: h.Nodes[2].Connect(t)}
		p.owner.Connect(t).MustChange(t, mq.QueueDeclare{Name: "dead"}, mq.QueueDeclare{Name: "q", Args: args})
		p.client.MustDeclare(t, mq.QueueDeclare{Name: "q", Args: args})
		test(t, p)
	})
}

func (p pagedTransient) fill() {
	p.T.Helper()
	p.client.PublishBacklog(p.T, "q", transientBacklog)
	p.wantPagedOut(p.owner)
}

// fillWith publishes numbered messages with the given properties.
func (p pagedTransient) fillWith(properties func(n int) basic.Properties) {
	p.T.Helper()
	acks := brokertest.NewConfirms()
	for n := range transientBacklog {
		props := properties(n)
		content := format.Encode("", "q", props, fmt.Appendf(nil, "%d %s", n, strings.Repeat("x", 200)))
		if _, err := p.client.Publish(p.T.Context(), &mq.Publish{Content: content, Priority: props.Priority, ExpirationMs: -1, Confirm: acks, Tag: uint64(n)}); err != nil {
			p.T.Fatal(err)
		}
	}
	p.client.Flush()
	p.wantPagedOut(p.owner)
}

func (p pagedTransient) wantPagedOut(n *brokertest.Node) {
	p.T.Helper()
	brokertest.AdvanceTime(time.Second)
	if st := n.TransientPager.Stats(); st.ChunksOut == 0 || st.HotBytes > st.BudgetBytes {
		p.T.Fatalf("the queue is not paged out: %+v", st)
	}
}

// drain consumes and acknowledges messages until none arrives, and returns their numbers.
func (p pagedTransient) drain(queue string) []int {
	p.T.Helper()
	in := brokertest.NewInbox()
	id := p.client.MustConsume(p.T, mq.ConsumeSpec{Queue: queue, Prefetch: 500}, in)
	for read := 0; ; {
		brokertest.AdvanceTime(time.Second)
		all := in.All()
		if len(all) == read {
			return brokertest.BodyNumbers(p.T, all)
		}
		p.client.Drained(id, len(all)-read, (len(all)-read)*300)
		p.client.MustSettle(p.T, mq.Ack, all[read:]...)
		read = len(all)
	}
}

func (p pagedTransient) evacuate() {
	p.T.Helper()
	p.MustPropose(p.T, meta.BeginMaintenance(p.owner.ID))
	if !p.owner.EvacuateDrained(p.T.Context()) || p.GroupOf("q") == p.GroupOf("dead") {
		p.T.Fatal("the queue has not moved")
	}
}

func keyedByTens(n int) basic.Properties {
	return brokertest.WithHeaders("k", fmt.Sprint(n/10))
}

func TestPagedTransientQueueIsBrowsedAndDelivered(t *testing.T) {
	withTransientQueue(t, nil, func(t *testing.T, p pagedTransient) {
		p.fill()
		brokertest.WantRange(t, "browsed", brokertest.BrowsedNumbers(t, p.Nodes[0].BrowseAll(t, "q", browse.Query{Count: transientBacklog, BodyBytes: 20})), 0, transientBacklog-1)
		p.client.MustSettle(t, mq.Requeue, p.client.MustGet(t, "q"))
		brokertest.WantRange(t, "consumed", p.drain("q"), 0, transientBacklog-1)
	})
}

func TestPagedTransientQueueKeepsPriorities(t *testing.T) {
	withTransientQueue(t, brokertest.Args("x-max-priority", int32(1)), func(t *testing.T, p pagedTransient) {
		p.fillWith(func(n int) basic.Properties {
			return basic.Properties{Present: basic.HasPriority, Priority: uint8(n / (transientBacklog / 2))}
		})
		got := p.drain("q")
		brokertest.WantRange(t, "low after high", slices.Concat(got[len(got)/2:], got[:len(got)/2]), 0, transientBacklog-1)
	})
}

func TestPagedTransientQueueIsOrderedByKey(t *testing.T) {
	withTransientQueue(t, brokertest.Args(queuearg.GroupHeader, "k"), func(t *testing.T, p pagedTransient) {
		p.fillWith(keyedByTens)
		got := p.drain("q")
		slices.SortStableFunc(got, func(a, b int) int { return a/10 - b/10 })
		brokertest.WantRange(t, "by key", got, 0, transientBacklog-1)
	})
}

func TestPagedTransientQueueExpiresIntoAnother(t *testing.T) {
	withTransientQueue(t, brokertest.DeadLetterArgs("x-message-ttl", int32(60_000)), func(t *testing.T, p pagedTransient) {
		p.fill()
		brokertest.AdvanceTime(2 * time.Minute)
		p.wantPagedOut(p.owner)
		brokertest.WantRange(t, "dead letters", p.drain("dead"), 0, transientBacklog-1)
	})
}

func TestPagedTransientQueueFollowsANewByteLimit(t *testing.T) {
	const kept, bodyBytes = 1000, len("2999 ") + 200
	withTransientQueue(t, brokertest.DeadLetterArgs(), func(t *testing.T, p pagedTransient) {
		p.fill()
		p.MustPropose(t, brokertest.PolicyOf("^q$", "max-length-bytes", int64(kept*bodyBytes)))
		brokertest.WantRange(t, "dead letters", p.drain("dead"), 0, transientBacklog-kept-1)
		brokertest.WantRange(t, "kept", p.drain("q"), transientBacklog-kept, transientBacklog-1)
	})
}

func TestPagedTransientQueueLeavesADrainedNode(t *testing.T) {
	withTransientQueue(t, nil, func(t *testing.T, p pagedTransient) {
		p.fill()
		p.evacuate()
		p.wantPagedOut(p.Nodes[2])

		brokertest.AdvanceTime(time.Minute)
		if left := p.owner.TransientPager.ScratchBytes(); left != 0 {
			t.Errorf("the drained node keeps %d bytes of files", left)
		}
		brokertest.WantRange(t, "consumed", p.drain("q"), 0, transientBacklog-1)
	})
}

func TestTransientFilesEndWithTheIncarnation(t *testing.T) {
	withTransientQueue(t, nil, func(t *testing.T, p pagedTransient) {
		p.fill()
		p.EndIncarnation(t, p.owner, 0)
		brokertest.AdvanceTime(time.Second)
		if left := p.owner.TransientPager.ScratchBytes(); left != 0 {
			t.Errorf("%d bytes of files are left", left)
		}
	})
}

func TestDamagedTransientQueueLosesOnlyUnreadableMessages(t *testing.T) {
	readers := []struct {
		name string
		args mq.Table
		read func(p pagedTransient) []int
	}{
		{"consumer", nil, func(p pagedTransient) []int { return p.drain("q") }},
		{"key order", brokertest.Args(queuearg.GroupHeader, "k"), func(p pagedTransient) []int { return slices.Sorted(slices.Values(p.drain("q"))) }},
		{"dead letters", brokertest.DeadLetterArgs("x-message-ttl", int32(60_000)), func(p pagedTransient) []int {
			brokertest.AdvanceTime(2 * time.Minute)
			return p.drain("dead")
		}},
		{"byte limit", nil, func(p pagedTransient) []int {
			p.MustPropose(p.T, brokertest.PolicyOf("^q$", "max-length-bytes", int64(1<<30)))
			return p.drain("q")
		}},
		{"drain", nil, func(p pagedTransient) []int {
			p.evacuate()
			return p.drain("q")
		}},
	}
	// The sizes of the chunks vary from run to run, but the first one ends before damagedBody.
	const offsetInFirstIndex, chunkMessagesMax, damagedBody = 100, 1024, 1500
	damage := func(content []byte) []int {
		return []int{offsetInFirstIndex, bytes.Index(content, fmt.Append(nil, damagedBody, " xxx"))}
	}
	for _, reader := range readers {
		t.Run(reader.name, func(t *testing.T) {
			withTransientQueue(t, reader.args, func(t *testing.T, p pagedTransient) {
				p.fillWith(keyedByTens)
				group := p.GroupOf("q")
				p.owner.CorruptSegmentsAt(t, group, damage)

				got, shard := reader.read(p), p.owner.Shard(group)
				lost := int(shard.Stats().Unreadable)
				if lost < 2 || lost > chunkMessagesMax+1 {
					t.Fatalf("%d messages are lost, want the first chunk and one more", lost)
				}

				var want []int
				for n := lost - 1; n < transientBacklog; n++ {
					if n != damagedBody {
						want = append(want, n)
					}
				}
				if !slices.Equal(got, want) {
					t.Errorf("%d messages arrived, want those from %d on in order, without %d", len(got), want[0], damagedBody)
				}
				if err := shard.Damaged(); err != nil {
					t.Errorf("the shard is damaged: %v", err)
				}
			})
		})
	}
}
