package blocking

import (
	"cmp"
	"maps"
	"slices"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// A vhost that has reached its quota must be able to get below it again. Its workers often publish a result before they
// acknowledge, so a queue that keeps up goes on: one that has consumers, and holds at most 1/keepingUpDivisor of the
// quota. A client can create any number of such queues, and stop consuming. None goes on, therefore, while the queues
// that have done so hold 1/admittedDivisor of the quota together. The rest of the vhost does not count for that, so a
// vhost can also work off a backlog that is far above a new quota.
const keepingUpDivisor, admittedDivisor = 50, 4

// Workers also move the jobs that fail to a queue without consumers. While a vhost has workers, such queues therefore go on
// too, unless they are backlogs, with more than 1/backlogDivisor of the vhost. They share an allowance of 1/allowanceDivisor
// of what it held when it reached the quota. Each may gain as much as is left of that, so one cannot take it from the others.
const backlogDivisor, allowanceDivisor = 4, 4

// releasedBytesMin lets the workers of a vhost with a small quota finish jobs that have larger results.
const releasedBytesMin = 4 << 20

// Quota is the limit max-bytes of a vhost, and what the vhost holds.
type Quota struct {
	MaxBytes, UsedBytes int64
	// AdmittedBytes is the part of UsedBytes in the queues that have gone on since the quota was reached.
	AdmittedBytes int64

	reachedAtBytes int64 // what the vhost held when it reached the quota
	gainedBytes    int64 // see GroupUsage.Gained
}

// IsReached reports whether the quota blocks the vhost's queues.
func (q Quota) IsReached() bool { return q.UsedBytes >= q.MaxBytes }

// KeepingUpBytes returns the most that a queue with consumers may hold, and still go on at the quota.
func (q Quota) KeepingUpBytes() int64 { return q.MaxBytes / keepingUpDivisor }

// IsBacklog reports whether a queue without consumers must wait even beside workers. It holds so many bytes, and has
// gained so many since the quota was reached.
func (q Quota) IsBacklog(bytes, gained int64) bool {
	return bytes > max(q.MaxBytes, q.UsedBytes)/backlogDivisor || gained > max(0, q.allowance()-q.gainedBytes)
}

// CountedGain returns the part of a queue's gain that it takes from the allowance. Dead letters can add more than that.
func (q Quota) CountedGain(gained int64) int64 { return min(gained, q.allowance()/2) }

func (q Quota) allowance() int64 { return max(q.MaxBytes, q.reachedAtBytes) / allowanceDivisor }

func (q Quota) isAtCeiling() bool { return q.AdmittedBytes*admittedDivisor >= q.MaxBytes }

// QuotaReport has an element for each group that a node leads, by ascending ID. It is empty while no vhost has a quota.
type QuotaReport []GroupUsage

// GroupUsage is what the vhosts with a quota hold in one group.
type GroupUsage struct {
	Group mq.GroupID
	Term  uint64 // of the leader that has measured it
	Bytes map[string]VHostBytes
	// KeepingUp are the queues that go on at their vhost's quota, by ascending ID. It leaves out the vhosts that are
	// far from it.
	KeepingUp []mq.QueueID
	// Backlogs are the queues that wait even beside workers, likewise.
	Backlogs []mq.QueueID
	// Worked are those of these vhosts in which a queue has both messages and consumers, in ascending order.
	Worked []string
	// Gained has the sum of Quota.CountedGain for each vhost at its quota.
	Gained map[string]int64
}

// VHostBytes is one group's part of a Quota's UsedBytes and AdmittedBytes.
type VHostBytes struct{ Used, Admitted int64 }

func (u GroupUsage) equal(other GroupUsage) bool {
	isSameLeader := u.Group == other.Group && u.Term == other.Term
	hasSameQueues := slices.Equal(u.KeepingUp, other.KeepingUp) && slices.Equal(u.Backlogs, other.Backlogs)
	hasSameBytes := maps.Equal(u.Bytes, other.Bytes) && maps.Equal(u.Gained, other.Gained)
	return isSameLeader && hasSameQueues && hasSameBytes && slices.Equal(u.Worked, other.Worked)
}

// SetQuotaReport replaces the quotas, given as max-bytes by vhost, and this node's report. The caller calls it again when
// GrowthSignal asks for it.
func (t *Table) SetQuotaReport(maxBytes map[string]int64, r QuotaReport) {
	var earlier QuotaReport
	t.update(func() {
		quotas := make(map[string]Quota, len(maxBytes))
		for vhost, limit := range maxBytes {
			quotas[vhost] = Quota{MaxBytes: limit, reachedAtBytes: t.quotas[vhost].reachedAtBytes}
		}
		t.quotas = quotas

		earlier = t.quotaReports[t.lane.Self()]
		t.quotaReports[t.lane.Self()] = r
	})

	if !slices.EqualFunc(r, earlier, GroupUsage.equal) {
		t.send(t.quotaFrameLocked, t.lane.Peers()...)
	}
}

func (r *QuotaReport) layout(c *fields.Codec) {
	const bytesMax = 1 << 50 // so that sums cannot overflow

	c.List((*[]GroupUsage)(r), func(u *GroupUsage, c *fields.Codec) {
		c.Uint(&u.Group)
		c.Uint(&u.Term)
		c.Map(&u.Bytes, func(vhost *string, bytes *VHostBytes) {
			c.Text(vhost)
			c.UpTo(bytesMax, &bytes.Used, &bytes.Admitted)
		})
		c.Uints(&u.KeepingUp)
	})

	for i := 0; i < len(*r) && c.Follows(true); i++ {
		c.Uints(&(*r)[i].Backlogs)
		c.Texts(&(*r)[i].Worked)
		c.Map(&(*r)[i].Gained, func(vhost *string, bytes *int64) {
			c.Text(vhost)
			c.UpTo(bytesMax, bytes)
		})
	}
}

func (t *Table) quotaFrameLocked() []byte {
	r := t.quotaReports[t.lane.Self()]
	return fields.Encode([]byte{peer.FrameQuotaReport}, r.layout)
}

// ReceiveQuotaReport handles a peer.FrameQuotaReport.
func (t *Table) ReceiveQuotaReport(from mq.NodeID, p *fields.Reader) {
	var r QuotaReport
	if p.Decode(r.layout); p.Err() == nil {
		t.update(func() { t.quotaReports[from] = r })
	}
}

// sumUsageLocked derives what each vhost with a quota holds.
func (t *Table) sumUsageLocked(v *meta.View) {
	t.groupUsage = t.findNewestUsageLocked(v)

	for vhost, earlier := range t.quotas {
		q := Quota{MaxBytes: earlier.MaxBytes}
		for _, u := range t.groupUsage {
			q.UsedBytes += u.Bytes[vhost].Used
			q.AdmittedBytes += u.Bytes[vhost].Admitted
			q.gainedBytes += u.Gained[vhost]
		}
		if q.IsReached() {
			q.reachedAtBytes = max(earlier.reachedAtBytes, q.UsedBytes-q.gainedBytes) // the first sum may lack some groups
		}
		t.quotas[vhost] = q
	}

	t.growth.setStep(t.quotas, len(v.Nodes()))
}

func (t *Table) findNewestUsageLocked(v *meta.View) map[mq.GroupID]GroupUsage {
	if len(t.quotas) == 0 {
		return nil
	}

	newest := map[mq.GroupID]GroupUsage{}
	for _, r := range t.quotaReports {
		for _, u := range r {
			if other, ok := newest[u.Group]; !ok || u.Term > other.Term {
				newest[u.Group] = u
			}
		}
	}

	// A replicated group keeps its messages while it has no leader. Otherwise each failover would lift the quota.
	for id, u := range t.groupUsage {
		if _, ok := newest[id]; !ok && v.Group(id) != nil {
			newest[id] = u
		}
	}
	return newest
}

// findAtQuotaLocked returns the vhosts that have reached their quota, and those of their queues that go on.
func (t *Table) findAtQuotaLocked(v *meta.View) (vhosts map[string]bool, keepingUp map[mq.QueueID]bool) {
	vhosts, keepingUp = map[string]bool{}, map[mq.QueueID]bool{}
	for vhost, q := range t.quotas {
		if q.IsReached() {
			vhosts[vhost] = true
		}
	}
	if len(vhosts) == 0 {
		return nil, nil
	}

	for _, u := range t.groupUsage {
		for _, id := range u.KeepingUp {
			q := v.QueueByID(id)
			if q != nil && vhosts[q.VHost] && !t.quotas[q.VHost].isAtCeiling() {
				keepingUp[id] = true
			}
		}
	}
	return vhosts, keepingUp
}

// findGrowingLocked returns those of the vhosts at their quota that have since grown by 1/admittedDivisor of it, and by
// releasedBytesMin. Their clients are not working off a backlog, whatever they acknowledge.
func (t *Table) findGrowingLocked(atQuota map[string]bool) map[string]bool {
	lowest, growing := map[string]int64{}, map[string]bool{}
	for vhost := range atQuota {
		q := t.quotas[vhost]
		lowest[vhost] = min(q.UsedBytes, cmp.Or(t.lowestUsage[vhost], q.UsedBytes))
		if q.UsedBytes-lowest[vhost] >= max(q.MaxBytes/admittedDivisor, releasedBytesMin) {
			growing[vhost] = true
		}
	}

	t.lowestUsage = lowest
	return growing
}

// findWorkedLocked returns those of the vhosts at their quota in which only the backlogs wait, and all backlogs. The
// queues that keep up count as such, because they must still wait at their ceiling.
func (t *Table) findWorkedLocked(v *meta.View, b *blockedQueues) (worked map[string]bool, backlogs map[mq.QueueID]bool) {
	if v.Level() < meta.LevelWorkedQuota {
		return nil, nil
	}

	worked, backlogs = map[string]bool{}, map[mq.QueueID]bool{}
	for _, u := range t.groupUsage {
		for _, vhost := range u.Worked {
			q := t.quotas[vhost]
			if b.atQuota[vhost] && q.gainedBytes < q.allowance() {
				worked[vhost] = true
			}
		}
		for _, id := range slices.Concat(u.Backlogs, u.KeepingUp) {
			backlogs[id] = true
		}
	}
	return worked, backlogs
}

func (b *blockedQueues) isAtQuota(v *meta.View, id mq.QueueID) bool {
	if len(b.atQuota) == 0 || b.keepingUp[id] {
		return false
	}

	q := v.QueueByID(id)
	if q == nil || !b.atQuota[q.VHost] || !isBlockable(q) {
		return false
	}
	return b.backlogs[id] || q.IsStream() || !b.worked[q.VHost]
}

// IsAtQuota reports whether a vhost has reached its quota.
func (t *Table) IsAtQuota(vhost string) bool {
	b := t.blocked.Load()
	return b != nil && b.atQuota[vhost]
}

// Quotas returns the vhosts that have a quota, with what they hold in the whole cluster.
func (t *Table) Quotas() map[string]Quota {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.quotas)
}

// QuotaUsage returns the bytes that a vhost holds in the whole cluster. It returns 0 for a vhost without a quota.
func (t *Table) QuotaUsage(vhost string) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.quotas[vhost].UsedBytes
}
