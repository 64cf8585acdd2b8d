package replication

import (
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
