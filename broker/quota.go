package broker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"warren/broker/outbox/blocking"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/tick"
	"warren/mq"
)

const (
	// The groups are measured every quotaInterval, and every quotaIntervalReached while a vhost waits at its quota.
	quotaInterval, quotaIntervalReached = time.Second, tick.Base
	// A measurement visits each queue that has messages, and pauses for about twenty times as long. Its measured duration
	// would include waits for locks and for a CPU, and so make the pause longest when messages arrive fastest.
	quotaPauseMin, quotaPausePerQueue = 5 * time.Millisecond, 5 * time.Microsecond
)

// MeasureQuotas reports what the vhosts with a quota hold in the groups that this node leads, until ctx ends. It sleeps
// while there is no quota.
func (b *Broker) MeasureQuotas(ctx context.Context) {
	m := quotaMeter{broker: b, admitted: map[mq.QueueID]bool{}, lowest: map[mq.GroupID]lowestSizes{}}
	for ctx.Err() == nil {
		due := m.measure()

		select {
		case <-time.After(quotaPauseMin + time.Duration(m.visited)*quotaPausePerQueue):
		case <-ctx.Done():
		}

		select {
		case <-due:
		case <-b.Blocked.GrowthSignal():
		case <-b.settingsChanged:
		case <-ctx.Done():
		}
	}
}

// quotaMeter is the state of MeasureQuotas.
type quotaMeter struct {
	broker   *Broker
	view     *meta.View       // of the last measurement
	maxBytes map[string]int64 // by vhost, in view
	groups   map[mq.GroupID]measuredGroup
	// admitted are the queues that have gone on since their vhost reached its quota. A new leader starts without them.
	admitted   map[mq.QueueID]bool
	lowest     map[mq.GroupID]lowestSizes
	report     blocking.QuotaReport // the last one
	wasReached bool                 // some quota, at the last measurement
	visited    int                  // the queues that the last measurement has visited
}

// lowestSizes has the least that each queue of a group has held since its vhost reached its quota. It omits empty ones.
type lowestSizes struct {
	term  uint64
	bytes map[mq.QueueID]int64
}

type measuredGroup struct {
	blocking.GroupUsage
	applied uint64
}

// measure renews this node's report. The result is nil if no timer is needed for the next one.
func (m *quotaMeter) measure() (due <-chan time.Time) {
	b := m.broker
	m.visited = 0
	if v := b.View(); v != m.view {
		m.view, m.maxBytes, m.groups = v, maps.Collect(v.Quotas()), nil
	}

	if len(m.maxBytes) == 0 {
		clear(m.admitted)
		clear(m.lowest)
		b.Blocked.SetQuotaReport(nil, nil)
		return nil
	}

	quotas := b.Blocked.Quotas()
	if isAnyReached(quotas) || m.wasReached {
		m.groups = nil // consumers come and go without a log entry, and gains end with the block
	}
	m.wasReached = isAnyReached(quotas)

	m.updateAdmitted(quotas)
	m.report = m.measureLedGroups(quotas)
	b.Blocked.SetQuotaReport(m.maxBytes, m.report)

	if isAnyReached(b.Blocked.Quotas()) {
		return tick.After(quotaIntervalReached)
	}
	return tick.After(quotaInterval)
}

func isAnyReached(quotas map[string]blocking.Quota) bool {
	for _, q := range quotas {
		if q.IsReached() {
			return true
		}
	}
	return false
}

// updateAdmitted adds the queues that the last report has let go on, and forgets those of vhosts below their quota.
func (m *quotaMeter) updateAdmitted(quotas map[string]blocking.Quota) {
	for _, u := range m.report {
		for _, id := range u.KeepingUp {
			m.admitted[id] = true
		}
	}

	maps.DeleteFunc(m.admitted, func(id mq.QueueID, _ bool) bool {
		q := m.view.QueueByID(id)
		if q == nil {
			return true
		}
		quota, ok := quotas[q.VHost]
		return !ok || !quota.IsReached()
	})
}

// measureLedGroups reuses the result for a group that has not changed, so that idle queues cost nothing.
func (m *quotaMeter) measureLedGroups(quotas map[string]blocking.Quota) (report blocking.QuotaReport) {
	groups := map[mq.GroupID]measuredGroup{}
	for _, s := range m.broker.allShards() {
		term, leads := s.DispatchingTerm() // until then, the last leader's report holds
		if !leads {
			delete(m.lowest, s.Group())
			continue
		}

		applied := s.Applied()
		g, ok := m.groups[s.Group()]
		if !ok || g.Term != term || g.applied != applied {
			g = measuredGroup{GroupUsage: m.measureGroup(s, term, quotas), applied: applied}
		}
		groups[s.Group()], report = g, append(report, g.GroupUsage)
	}

	m.groups = groups
	slices.SortFunc(report, func(a, b blocking.GroupUsage) int { return cmp.Compare(a.Group, b.Group) })
	return report
}

func (m *quotaMeter) measureGroup(s *shard.Replica, term uint64, quotas map[string]blocking.Quota) blocking.GroupUsage {
	u := blocking.GroupUsage{Group: s.Group(), Term: term, Bytes: map[string]blocking.VHostBytes{}, Gained: map[string]int64{}}
	earlier, lowest := m.lowest[u.Group], lowestSizes{term, map[mq.QueueID]int64{}}
	m.lowest[u.Group] = lowest

	sizes := s.AppendSizes(nil)
	for _, size := range sizes {
		m.visited++
		q := m.view.QueueByID(size.Queue)
		if q == nil {
			continue
		}
		if _, hasQuota := m.maxBytes[q.VHost]; !hasQuota {
			continue
		}

		lowest.bytes[q.ID] = size.Bytes
		if q.Group != size.Group { // a moving queue counts once, and its copy is no gain
			continue
		}

		bytes := u.Bytes[q.VHost]
		bytes.Used += size.Bytes
		if m.admitted[q.ID] {
			bytes.Admitted += size.Bytes
		}
		u.Bytes[q.VHost] = bytes

		if quota, isKnown := quotas[q.VHost]; isKnown && quota.IsReached() && earlier.term == term {
			lowest.bytes[q.ID] = min(size.Bytes, earlier.bytes[q.ID])
			u.Gained[q.VHost] += quota.CountedGain(size.Bytes - lowest.bytes[q.ID])
		}
	}

	// The other nodes must know these queues before the quota is reached, or they would block them for a moment.
	near := map[string]blocking.Quota{}
	for vhost, maxBytes := range m.maxBytes {
		quota := quotas[vhost]
		quota.MaxBytes, quota.UsedBytes = maxBytes, max(quota.UsedBytes, u.Bytes[vhost].Used)
		if quota.UsedBytes >= maxBytes/2 {
			near[vhost] = quota
		}
	}
	if len(near) == 0 {
		return u
	}

	m.addConsumedQueues(&u, s, near)
	m.addOtherQueues(&u, s, sizes, near)
	u.KeepingUp, u.Backlogs, u.Worked = sortedSet(u.KeepingUp), sortedSet(u.Backlogs), sortedSet(u.Worked)
	return u
}

// addConsumedQueues sorts the queues with consumers into those that keep up and the backlogs.
func (m *quotaMeter) addConsumedQueues(u *blocking.GroupUsage, s *shard.Replica, near map[string]blocking.Quota) {
	for _, size := range s.ConsumedSizes() {
		m.visited++
		q := m.view.QueueByID(size.Queue)
		if q == nil {
			continue
		}
		quota, isNear := near[q.VHost]
		if !isNear {
			continue
		}

		if size.Bytes <= quota.KeepingUpBytes() {
			u.KeepingUp = append(u.KeepingUp, q.ID)
		} else {
			u.Backlogs = append(u.Backlogs, q.ID)
		}
		if size.Bytes > 0 {
			u.Worked = append(u.Worked, q.VHost)
		}
	}
}

// addOtherQueues adds what does not depend on consumers.
func (m *quotaMeter) addOtherQueues(u *blocking.GroupUsage, s *shard.Replica, sizes []shard.QueueSize, near map[string]blocking.Quota) {
	for _, size := range sizes {
		q := m.view.QueueByID(size.Queue)
		if q == nil {
			continue
		}
		gained := size.Bytes - m.lowest[u.Group].bytes[q.ID]
		if quota, isNear := near[q.VHost]; isNear && quota.IsBacklog(size.Bytes, gained) {
			u.Backlogs = append(u.Backlogs, q.ID)
		}
	}

	// The history of an exchange has no consumers. While it is small, it must not stop the queues behind it.
	for vhost, quota := range near {
		for q := range m.view.InternalQueuesOf(vhost) {
			if q.Role == meta.RoleRecentHistory && q.Group == s.Group() && s.QueueBytes(q.ID) <= quota.KeepingUpBytes() {
				u.KeepingUp = append(u.KeepingUp, q.ID)
			}
		}
	}
}

func sortedSet[T cmp.Ordered](values []T) []T {
	slices.Sort(values)
	return slices.Compact(values)
}
