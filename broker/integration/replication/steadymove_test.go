package replication

import (
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

func TestAMoveEndsAlthoughEachStepFindsANewMessage(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.AwaitLeaders(t)
		publisher := h.DeclareWithMessages(t, mq.QueueDeclare{})
		h.SetCommitDelay(2, 100*time.Millisecond)

		done, published := h.StartRelocation(t, h.Nodes[0], 2), 0
		for ; h.GroupOf("q") == 1; published++ {
			if published == 500 {
				t.Fatal("the move does not end while messages arrive")
			}
			publisher.PublishTo(t, "", "q", "m", -1)
			brokertest.AdvanceTime(20 * time.Millisecond)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}

		for range brokertest.InitialMessageCount + published {
			publisher.MustGet(t, "q")
		}
	})
}

func TestAMoveGivesUpIfPublishersOutpaceIt(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.AwaitLeaders(t)
		publisher := h.DeclareWithMessages(t, mq.QueueDeclare{})
		h.SetCommitDelay(2, 20*time.Second) // a step copies about 1 MiB

		done, body := h.StartRelocation(t, h.Nodes[0], 2), strings.Repeat("m", 200<<10)
		for published := 0; len(done) == 0; published++ {
			if published == 300 {
				t.Fatal("the move chases the publisher")
			}
			publisher.PublishTo(t, "", "q", body, -1)
			brokertest.AdvanceTime(2 * time.Second)
		}

		err := <-done
		if err == nil || !strings.Contains(err.Error(), "faster than they can be copied") || h.GroupOf("q") != 1 {
			t.Errorf("the queue is in group %d: %v", h.GroupOf("q"), err)
		}
	})
}

func TestAMoveOutlastsABurstOfPublishes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.AwaitLeaders(t)
		publisher := h.DeclareWithMessages(t, mq.QueueDeclare{})
		publishMiB := func(n int) {
			for range n {
				publisher.PublishTo(t, "", "q", strings.Repeat("m", 1<<20), -1)
			}
		}
		publishMiB(5)
		h.SetCommitDelay(2, 20*time.Second)

		done := h.StartRelocation(t, h.Nodes[0], 2)
		brokertest.AdvanceTime(30 * time.Second)
		publishMiB(10)
		brokertest.AdvanceTime(2 * time.Minute)
		h.SetCommitDelay(2, 0)

		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
