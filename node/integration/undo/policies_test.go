package undo

import (
	"testing"
	"time"

	"warren/node/nodetest"
)

func TestAnotherPolicyLeavesTheAcknowledgedMessages(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.ctl(`set_operator_policy keep ^orders$ {"keep-acknowledged":"2h"}`)
		s.fill("orders", 3, nil)
		s.take("orders")

		s.ctl(`set_operator_policy --priority=1 limit .* {"max-length":100}`)
		nodetest.PassTime(t, time.Minute)

		s.ctl("replay orders --since=1h")
		s.wantBodies("orders", numbers(1, 3))
	})
}

func TestSetPolicySaysWhatItTakesAndDrops(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.fill("orders", 10, nil)
		if o := s.ctl(`set_policy retries ^orders$ {"delivery-limit":5,"ha-mode":"all"}`); o.notices != "" {
			t.Errorf("a policy without side effects printed %q", o.notices)
		}

		s.wantOutput(`set_policy --priority=1 limit .* {"max-length":3}`,
			"no policy sets delivery-limit any more for the queue 'orders'", "7 deleted at once")
	})
}
