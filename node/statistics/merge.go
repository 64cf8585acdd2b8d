package statistics

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// merge sums the nodes' samples for the i-th object of a request. In each api.Trend it sets Doubt, which
// records the values that are incomplete (gaps) and why.
func (c *coverageCheck) merge(i int, ref api.ObjectRef) api.Trends {
	parts, size := make([]api.Trends, len(c.samples)), 0
	for j, s := range c.samples {
		parts[j] = s.Trends[i]
		size = max(size, len(parts[j]))
	}

	sum := make(api.Trends, size)
	for _, part := range parts {
		sum.Add(part)
	}

	switch ref.Kind { // the other kinds exist on one node
	case api.ObjectCluster, api.ObjectVHost, api.ObjectExchange:
		for name, t := range sum {
			c.markTotalGaps(&t, name, ref, parts)
			sum[name] = t
		}
	case api.ObjectQueue:
		if q := c.view.QueueByID(mq.QueueID(ref.ID)); q != nil {
			c.markQueueGaps(sum, q, parts)
		}
	}
	if len(sum) == 0 {
		return nil
	}
	return sum
}

func isQueueLength(name string) bool {
	return name == "messages_ready" || name == "messages_unacknowledged"
}

// markSampleGaps records why each requested sample of t is incomplete, if it is. The function gap returns
// that reason, given the coverage at the end and at the start of the sample's interval.
func (c *coverageCheck) markSampleGaps(t *api.Trend, name string, gap func(i int, end, start *tickCoverage) api.Gap) {
	requested := c.ranges.Of(name)
	if requested.Step == 0 {
		return
	}
	until, step, n := ticksOf(c.ranges, requested)
	if !api.IsGauge(name) {
		n-- // a counter has one increase between each pair of samples
		t.Doubt.Late = gap(-1, c.current, c.coverageAt(until))
	}
	if c.ranges.Idle && n > len(t.Past) { // the missing samples may have been on nodes that are lost
		t.Past = append(t.Past, make([]int64, n-len(t.Past))...)
	}
	t.Doubt.Past = make([]api.Gap, len(t.Past))
	for i := range t.Past {
		t.Doubt.Past[i] = gap(i, c.coverageAt(until-int64(i)*step), c.coverageAt(until-int64(i+1)*step))
	}
}

// markTotalGaps marks the gaps of a metric to which every node contributes.
func (c *coverageCheck) markTotalGaps(t *api.Trend, name string, ref api.ObjectRef, parts []api.Trends) {
	t.Doubt.Now = c.current.gap
	if isQueueLength(name) {
		// A total of queue lengths needs responses only from the queues' leaders. It is still unknown without
		// a majority, because the metadata may lack some queues.
		t.Doubt.Queues = c.uncoveredQueues[ref.VHost]
		if c.current.gap != api.NoMajority {
			t.Doubt.Now = 0
		}
		if t.Doubt.Queues > 0 {
			t.Doubt.Now = max(t.Doubt.Now, api.NoLeader)
		}
		if c.leadersMoved(func(mq.GroupID) bool { return true }) {
			t.Doubt.Rate = api.LeaderChanged
		}
	}
	t.Doubt.Rate = max(t.Doubt.Rate, t.Doubt.Now)
	gauge := api.IsGauge(name)
	c.markSampleGaps(t, name, func(i int, end, start *tickCoverage) api.Gap {
		gap := end.gap
		if !gauge {
			gap = end.gapSince(start)
		} else if gap == 0 && end.leaderMissing && isQueueLength(name) {
			gap = api.NoLeader
		}
		if gauge {
			end.omitUnsampled(t, name, i, parts)
		}
		for j, part := range parts {
			// Unless ranges.Idle is set, a node omits the samples of periods in which its value did not
			// change. Such missing samples are not gaps.
			idle := !c.ranges.Idle && (!gauge || part[name].Now == 0)
			if end.hasSample[j] && i >= len(part[name].Past) && !idle {
				gap = max(gap, api.NotSampled)
			}
		}
		return gap
	})
}

// omitUnsampled subtracts from a gauge's i-th sample the parts of the processes that took no sample at that
// tick. Their series repeat the last value, although they were paused.
func (tc *tickCoverage) omitUnsampled(t *api.Trend, name string, i int, parts []api.Trends) {
	for j, part := range parts {
		if past := part[name].Past; !tc.hasSample[j] && i < len(past) {
			t.Past[i] -= past[i]
		}
	}
}

// markQueueGaps marks the gaps in a queue's metrics. Each length is taken from the node that was leader at the
// time.
func (c *coverageCheck) markQueueGaps(sum api.Trends, q *meta.Queue, parts []api.Trends) {
	g := q.Group
	leader := slices.IndexFunc(parts, func(t api.Trends) bool { _, leads := t["consumers"]; return leads })
	_, isLocal := g.Local()
	leaderChanged := c.leadersMoved(func(other mq.GroupID) bool { return other == g })
	for _, name := range queueNames {
		t, found := sum[name]
		if leader != noNode && !found {
			continue
		}
		if q.IsStream() && slices.Contains(streamReadNames, name) {
			c.markTotalGaps(&t, name, api.ObjectRef{}, parts)
			sum[name] = t
			continue
		}
		switch {
		case leader == noNode:
			t.Doubt = api.Doubt{Now: c.current.leaderGap(g), Rate: c.current.leaderGap(g), Queues: 1}
		case isQueueLength(name):
			t.Now, t.Rate = parts[leader][name].Now, parts[leader][name].Rate
			if leaderChanged {
				t.Doubt.Rate = api.LeaderChanged
			}
		}
		if !isLocal {
			c.markSampleGaps(&t, name, func(i int, end, start *tickCoverage) api.Gap {
				j := end.leaderIndex(g)
				switch {
				case j == noNode:
					return end.leaderGap(g)
				case !isQueueLength(name) && start.leaderIndex(g) == noNode:
					return start.leaderGap(g)
				case !isQueueLength(name) && start.leaderIndex(g) != j, i >= len(parts[j][name].Past) && j != leader:
					return api.LeaderChanged
				case i >= len(parts[j][name].Past):
					return api.NotSampled
				case isQueueLength(name):
					t.Past[i] = parts[j][name].Past[i]
				}
				return 0
			})
		}
		sum[name] = t
	}
}
