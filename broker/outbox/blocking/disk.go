package blocking

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// lastingBlock is how long a disk must have blocked queues before monitors are told. Freeing space takes less.
const lastingBlock = 5 * time.Second

// DiskReport is what a node says about its disk. The zero value means that it has room.
type DiskReport struct {
	// NearlyShort is set from a little before the disk is short of space.
	NearlyShort bool
	// Largest are the queues that the node wants blocked, by ascending ID. It has none until the disk is short.
	Largest []LargeQueue
	// IsFreeing is set while the node frees unused space, which may end the shortage.
	IsFreeing bool
	// IsCritical is set from a little before the alarm.
	IsCritical bool
}

func (r DiskReport) equal(other DiskReport) bool {
	isEquallyFull := r.NearlyShort == other.NearlyShort && r.IsCritical == other.IsCritical
	return isEquallyFull && r.IsFreeing == other.IsFreeing && slices.Equal(r.Largest, other.Largest)
}

// LargeQueue is a queue that fills a disk.
type LargeQueue struct {
	ID mq.QueueID
	// OnlyHandovers is set if all its messages are on their way to other queues.
	OnlyHandovers bool
}

// SetDiskReport replaces this node's report. The caller repeats it at least once a second, so
// that the Table follows the replicas of the groups.
func (t *Table) SetDiskReport(r DiskReport) {
	t.mu.Lock()
	earlier := t.diskReports[t.lane.Self()]
	t.mu.Unlock()
	if !r.NearlyShort && !earlier.NearlyShort {
		return
	}

	t.update(func() { t.diskReports[t.lane.Self()] = r })
	if !r.equal(earlier) {
		t.send(t.diskFrameLocked, t.lane.Peers()...)
	}
}

func (r *DiskReport) layout(c *fields.Codec) {
	c.Bool(&r.NearlyShort, &r.IsFreeing)
	c.List(&r.Largest, func(q *LargeQueue, c *fields.Codec) {
		c.Uint(&q.ID)
		c.Bool(&q.OnlyHandovers)
	})
	if c.Follows(true) {
		c.Bool(&r.IsCritical)
	}
}

func (t *Table) diskFrameLocked() []byte {
	r := t.diskReports[t.lane.Self()]
	return fields.Encode([]byte{peer.FrameDiskReport}, r.layout)
}

// ReceiveDiskReport handles a peer.FrameDiskReport.
func (t *Table) ReceiveDiskReport(from mq.NodeID, p *fields.Reader) {
	var r DiskReport
	if p.Decode(r.layout); p.Err() == nil {
		t.update(func() { t.diskReports[from] = r })
	}
}

// findOnShortDiskLocked returns the queues that some node wants blocked, except those that can go on without it.
// It updates blockingSince.
func (t *Table) findOnShortDiskLocked(v *meta.View) map[mq.QueueID]LargeQueue {
	blocked := map[mq.QueueID]LargeQueue{}
	hasRoom := map[mq.GroupID]bool{}
	since, now := map[mq.NodeID]time.Time{}, time.Now()
	for node, r := range t.diskReports {
		for _, large := range r.Largest {
			q := v.QueueByID(large.ID)
			if q == nil || !isBlockable(q) {
				continue
			}

			if _, isKnown := hasRoom[q.Group]; !isKnown {
				hasRoom[q.Group] = t.majorityHasRoomLocked(v.Group(q.Group), func(r DiskReport) bool { return r.NearlyShort })
			}

			// A node that is freeing space has no smaller disk than the others. It only needs a moment.
			if r.IsFreeing || !hasRoom[q.Group] {
				large.OnlyHandovers = large.OnlyHandovers || blocked[q.ID].OnlyHandovers
				blocked[q.ID] = large
				since[node] = cmp.Or(t.blockingSince[node], now)
			}
		}
	}

	t.blockingSince = since
	return blocked
}

// HasLastingBlock reports whether the disk of a node has blocked queues for more than a moment.
func (t *Table) HasLastingBlock(node mq.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	since, blocks := t.blockingSince[node]
	return blocks && time.Since(since) >= lastingBlock
}

// FindCriticalDisk returns a node on whose disk a group would soon raise the alarm, or "". A group goes on without one
// small disk.
func (t *Table) FindCriticalDisk(id mq.GroupID) mq.NodeID {
	t.mu.Lock()
	defer t.mu.Unlock()

	group := t.view().Group(id)
	if group == nil || t.majorityHasRoomLocked(group, func(r DiskReport) bool { return r.IsCritical }) {
		return ""
	}

	for _, replica := range group.Replicas {
		if t.diskReports[replica].IsCritical {
			return replica
		}
	}
	return ""
}

// majorityHasRoomLocked reports whether a group would still take many messages after the alarm of one small disk. Its
// queues must not be limited to that disk. group is nil for the queues that only one node holds.
func (t *Table) majorityHasRoomLocked(group *meta.Group, lacksRoom func(DiskReport) bool) bool {
	if group == nil {
		return false
	}

	reachable := append(slices.Clip(t.lane.Peers()), t.lane.Self())
	withRoom := 0
	for _, node := range group.Replicas {
		if slices.Contains(reachable, node) && !lacksRoom(t.diskReports[node]) {
			withRoom++
		}
	}
	return withRoom > len(group.Replicas)/2
}

// isBlockable is false for the hidden queues that keep no messages, although publishes go to them.
func isBlockable(q *meta.Queue) bool {
	return q.Role != meta.RoleFanout && q.Role != meta.RoleDeduplication
}

func (b *blockedQueues) isOnShortDisk(id mq.QueueID) bool {
	_, ok := b.onShortDisk[id]
	return ok
}

// BlockedQueues returns the queues that are blocked because a disk is short of space, by ascending ID.
func (t *Table) BlockedQueues() []mq.QueueID {
	b := t.blocked.Load()
	if b == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(b.onShortDisk))
}
