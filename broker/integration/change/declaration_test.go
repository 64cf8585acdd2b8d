package change

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

const ttl = "x-message-ttl"

func TestOldAndNewDeclarationsAreAcceptedUntilFinish(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		declare(t, h, ttl, int32(1000))
		h.Nodes[1].SetArgs(t, ttl, int64(2000))
		h.Nodes[1].SetArgs(t, ttl, int64(3000))

		s := h.Nodes[2].Connect(t)
		s.MustChange(t, durable(ttl, int32(3000)), durable(ttl, int32(1000)), durable(ttl, int32(2000)))
		_, err := s.Change(t.Context(), durable(ttl, int32(4000)))
		brokertest.WantCode(t, err, mq.PreconditionFailed, "received '4000' but current is '3000'")

		ended, err := h.Nodes[0].Operator().FinishChange(t.Context(), "/", "q")
		if err != nil || len(ended) != 2 {
			t.Fatalf("finishing has ended %v: %v", ended, err)
		}
		_, err = s.Change(t.Context(), durable(ttl, int32(1000)))
		brokertest.WantCode(t, err, mq.PreconditionFailed, "received '1000' but current is '3000'")
	})
}

func TestUseOfFormerDeclarationIsRecordedOnceASecond(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h)
		h.Nodes[1].SetArgs(t, ttl, int64(1000))
		lastUsedMs := func() int64 { return h.Nodes[2].View().Queue("/", "q").Former[0].LastUsedMs }

		s.MustDeclare(t, durable(ttl, int32(1000)))
		if lastUsedMs() != 0 {
			t.Fatal("the new declaration counts as a use of the old one")
		}

		for range 2 {
			brokertest.AdvanceTime(time.Minute)
			index := h.Nodes[0].View().Index()
			for range 10 {
				s.MustDeclare(t, durable())
			}

			if entries := h.Nodes[0].View().Index() - index; entries != 1 || time.Now().UnixMilli()-lastUsedMs() > 1000 {
				t.Errorf("ten declarations took %d entries, and the last use is %v", entries, time.UnixMilli(lastUsedMs()))
			}
		}
	})
}

func TestConcurrentChangesAllTakeEffect(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		declare(t, h)
		h.SetCommitDelay(mq.MetadataGroup, 10*time.Millisecond)

		var wg sync.WaitGroup
		for i, n := range h.Nodes {
			wg.Go(func() {
				if err := n.ChangeQueue(t, mq.QueueChange{Set: brokertest.Args(fmt.Sprint("team-", i), true)}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()

		if args := h.Nodes[0].View().Queue("/", "q").Args; len(args) != len(h.Nodes) {
			t.Errorf("the queue has %v", args)
		}
	})
}

func TestChangeNeedsThePermissionsOfItsDeclaration(t *testing.T) {
	deadLetters := mq.QueueChange{Name: "q", Set: brokertest.Args("x-dead-letter-exchange", "dlx")}
	for _, c := range []struct{ configure, write, read, refusal string }{
		{"^q$", "^dlx$", "^q$", ""},
		{"^$", ".*", ".*", "configure access to queue 'q'"},
		{".*", "^q$", ".*", "write access to exchange 'dlx'"},
		{".*", ".*", "^$", "read access to queue 'q'"},
	} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			declare(t, h)
			h.MustPropose(t, meta.UserPut{Name: "u"}, meta.PermissionSet{User: "u", VHost: "/", Configure: c.configure, Write: c.write, Read: c.read})

			_, err := h.Nodes[0].Operator().Editor(mq.User{Name: "u"}, "/", false).ChangeQueue(t.Context(), deadLetters)
			if c.refusal != "" {
				brokertest.WantCode(t, err, mq.AccessRefused, c.refusal)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDeadLetteringABacklogByAPolicyNeedsReadPermission(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		declare(t, h)
		h.Administer(brokertest.PolicyOf("q", "dead-letter-exchange", "dlx"))
		h.MustPropose(t, meta.UserPut{Name: "u"}, meta.PermissionSet{User: "u", VHost: "/", Configure: ".*", Write: ".*", Read: "^dead$"})

		change := mq.QueueChange{Name: "q", Set: brokertest.Args("x-max-length", int64(0))}
		_, err := h.Nodes[0].Operator().Editor(mq.User{Name: "u"}, "/", false).ChangeQueue(t.Context(), change)
		brokertest.WantCode(t, err, mq.AccessRefused, "read access to queue 'q'")
	})
}

func TestRaisedLimitBindsLeaderWithStaleView(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, stale := declare(t, h, "x-max-length", int32(1), "x-overflow", "reject-publish"), h.Nodes[2]
		h.SetLeader(1, stale)
		s.PublishAll(t, "", "q", "a")

		catchUp := h.Lag(mq.MetadataGroup, stale)
		h.Nodes[0].SetArgs(t, "x-max-length", int64(2))
		time.AfterFunc(100*time.Millisecond, catchUp)
		if got := s.PublishAll(t, "", "q", "b", "c"); got[0] != mq.Confirmed || got[1] == mq.Confirmed {
			t.Errorf("the outcomes are %v, want only the first confirmed", got)
		}
	})
}

// A node that restores the metadata from a snapshot does not see the entry of the change.
func TestChangeFromSnapshotApplies(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s, n, state := declare(t, h), h.Nodes[0], meta.New()
		s.PublishAll(t, "", "q", "a", "b")

		if err := state.Restore(n.View().AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		change := meta.QueueChange{ID: n.View().Queue("/", "q").ID, Args: brokertest.Args("x-max-length", int32(1))}
		if _, _, err := state.Apply(state.Index()+1, 1, meta.AppendEntry(nil, 1, 0, change)); err != nil {
			t.Fatal(err)
		}
		if err := n.Metadata().Restore(bytes.NewReader(state.AppendTo(nil))); err != nil {
			t.Fatal(err)
		}

		settle()
		wantQueue(t, s, "b")
	})
}
