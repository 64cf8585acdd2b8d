package diagnosis

import (
	"testing"
	"time"

	"warren/management/api"
)

func TestPausedQueueIsOnlyANotice(t *testing.T) {
	name := Name{"shop", "q"}
	for what, q := range map[string]Queue{
		"starved":        {Consumers: 1, Ready: 5, Steps: minuteOfSteps(Step{Ready: 5})},
		"stuck":          {Consumers: 1, Ready: 50, Unacked: 10, Steps: minuteOfSteps(Step{Ready: 50, Unacked: 10})},
		"falling behind": {Consumers: 1, Ready: 1100, Trend: 4},
		"no consumer":    {Ready: 5000},
	} {
		t.Run(what, func(t *testing.T) {
			s := healthyState(3)
			q.Name = name
			s.Queues, s.Paused = []Queue{q}, map[Name]time.Time{name: s.Now.Add(-5 * time.Second)}
			s.Stalls = []api.Stall{{Kind: api.StallHeld, VHost: "shop", Name: "q", Messages: 10}}
			wantDiagnosis(t, s, "ok: All is well: 3 nodes, 7 queues.", "notice queue_paused: Queue q has been paused for 5 s. $ warren ctl resume_queue -p shop q")
		})
	}
}

func TestQueueAtItsRateLimitDoesNotBlameConsumers(t *testing.T) {
	s := healthyState(3)
	s.Queues = []Queue{{Name: Name{"shop", "q"}, RateLimit: 2, Consumers: 1, Ready: 1100, Trend: 4, Steps: minuteOfSteps(Step{Delivered: 10, Acked: 10})}}
	wantDiagnosis(t, s, "ok: All is well: 3 nodes, 7 queues.",
		"notice falling_behind: Queue q delivers at its limit of 2/s and grows by 4/s. Ready: 1100. $ warren ctl list_policies -p shop")
}
