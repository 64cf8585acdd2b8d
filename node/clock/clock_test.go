package clock

import (
	"context"
	"testing"
	"time"
)

const hours = 8 * time.Hour

type offsets = []time.Duration

func TestWrongClockIsOutvoted(t *testing.T) {
	for _, offset := range []time.Duration{5 * time.Second, -5 * time.Second, hours, -hours, 20 * 365 * 24 * time.Hour} {
		withRunningCluster(t, offsets{0, 0, offset}, func(c *testCluster) {
			c.expectTime(0, 0, 1, 2)
			c.expectStatus(0, Status{})
			c.expectStatus(2, Status{Offset: offset})
		})
	}
}

func TestThreeOfFiveOutvoteTwoThatAreWrongAlike(t *testing.T) {
	withRunningCluster(t, offsets{hours, hours, 0, 0, 0}, func(c *testCluster) { c.expectTime(0, 0, 1, 2, 3, 4) })
}

func TestClocksThatDifferByASecondAreUsedAsTheyAre(t *testing.T) {
	withRunningCluster(t, offsets{-time.Second, 0, time.Second}, func(c *testCluster) {
		for i := range 3 {
			c.expectTime(time.Duration(i-1)*time.Second, i)
			c.expectStatus(i, Status{})
		}
	})
}

func TestNothingIsDueBeforeTheFirstComparison(t *testing.T) {
	withCluster(t, offsets{hours, 0, 0}, func(c *testCluster) {
		c.start(0)
		c.settle()
		if got := c.clock(0).EarliestMs(); got != 0 || c.clock(0).IsChecked() {
			c.t.Fatalf("without peers, the earliest time is %d, and IsChecked is %v", got, c.clock(0).IsChecked())
		}
	})
}

func TestStepOfOneClockNeverShows(t *testing.T) {
	withRunningCluster(t, offsets{0, 0, 0}, func(c *testCluster) {
		for _, offset := range []time.Duration{hours, -hours, 0} {
			c.setOffset(offset, 1)
			c.expectTimeThroughout(0, 0, 1, 2)
			c.expectStatus(1, Status{Offset: offset})
		}
	})
}

func TestStepOfAllClocksIsFollowedWithinARoundTrip(t *testing.T) {
	for _, count := range []int{1, 2, 3, 5} {
		withRunningCluster(t, make(offsets, count), func(c *testCluster) {
			for _, offset := range []time.Duration{hours, -hours} {
				for i := range count {
					c.setOffset(offset, i)
				}
				began := time.Now()
				if err := c.clock(0).AwaitCheck(c.t.Context()); err != nil || time.Since(began) > 2*latency {
					c.t.Fatalf("the check of %d nodes took %v: %v", count, time.Since(began), err)
				}
				c.expectTime(offset, 0)
				c.settle()
			}
		})
	}
}

func TestOutvotedNodeLearnsAtOnceThatItsPeersHaveFollowed(t *testing.T) {
	withRunningCluster(t, offsets{0, 0, 0}, func(c *testCluster) {
		c.setOffset(hours, 0)
		c.settle()
		c.passTime(100 * time.Millisecond) // between two probes

		c.setOffset(hours, 1)
		c.clock(1).IsChecked()
		c.passTime(10 * latency)
		c.expectTime(hours, 0, 1, 2)
	})
}

func TestClocksThatAreWrongInTurnAreNoMajority(t *testing.T) {
	withRunningCluster(t, offsets{hours, 0, 0}, func(c *testCluster) {
		c.setOffset(0, 0)
		c.setOffset(hours, 1)
		c.expectTimeThroughout(0, 1, 2)
	})
}

func TestAgreedTimeOutlastsItsMajority(t *testing.T) {
	withRunningCluster(t, offsets{0, 0, 0}, func(c *testCluster) {
		c.stop(2)
		c.setOffset(hours, 1)
		c.expectTimeThroughout(0, 0, 1)

		// Each node gets it from the other after a restart.
		for i := range 2 {
			c.stop(i)
			c.start(i)
			c.settle()
			c.expectTime(0, 0, 1)
		}
		c.expectStatus(0, Status{})
		c.expectStatus(1, Status{Offset: hours})
	})
}

func TestTimeIsInDoubtAfterAStartWithoutAgreement(t *testing.T) {
	withCluster(t, offsets{0, -hours, 0}, func(c *testCluster) {
		c.start(0, 1)
		c.settle()
		c.expectBounds(-hours, 0, 0, 1)
		c.expectStatus(0, Status{Offset: hours, Spread: hours})

		c.start(2)
		c.settle()
		c.expectTime(0, 0, 1, 2)
	})
}

func TestStallDuringAPollDoesNotMoveTheTime(t *testing.T) {
	withRunningCluster(t, offsets{0, 0, 0}, func(c *testCluster) {
		c.nodes[0].stall.Store(int64(8 * time.Second))
		c.clock(0).Recheck()
		c.passTime(7 * time.Second)
		c.expectTimeThroughout(0, 0)
	})
}

func TestBlurredSampleIsReplaced(t *testing.T) {
	withCluster(t, offsets{hours, 0, 0}, func(c *testCluster) {
		c.nodes[0].stall.Store(int64(4 * time.Second))
		c.start(1, 2, 0)
		c.passTime(time.Second)
		c.nodes[0].stall.Store(0)
		c.passTime(5 * time.Second)
		c.expectTime(0, 0)
	})
}

func TestNodeThatLosesItsPeersIsUnchecked(t *testing.T) {
	withRunningCluster(t, offsets{0, 0, 0}, func(c *testCluster) {
		c.stop(1)
		c.settle()
		if !c.clock(0).IsChecked() {
			c.t.Fatal("the clock is unchecked although a majority is connected")
		}

		c.stop(2)
		c.settle()
		if c.clock(0).IsChecked() {
			c.t.Fatal("the clock is checked without a majority")
		}
		c.expectTime(0, 0)
	})
}

func TestStepIsAwaitedWithOrWithoutAMajority(t *testing.T) {
	withRunningCluster(t, offsets{0, 0, 0}, func(c *testCluster) {
		awaitStep := func() {
			ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
			defer cancel()
			if err := c.clock(0).AwaitStep(ctx); err != nil {
				c.t.Fatal(err)
			}
		}
		c.setOffset(hours, 0, 1, 2)
		awaitStep()
		c.expectTime(hours, 0)

		c.stop(1)
		c.stop(2)
		c.setOffset(0, 0)
		awaitStep()
		c.expectTime(hours, 0)
	})
}
