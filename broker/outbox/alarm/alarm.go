// Package alarm tracks which nodes are low on memory or disk space, and blocks the affected publishers.
//
// An alarm blocks the publishers that are connected to its node, and publishers on other nodes whose messages
// go to queues that its node leads. Disk alarms on a majority of a queue's replicas block its publishers too.
// Consumers and all other publishers continue, unlike in RabbitMQ, which blocks all publishers of a cluster. The
// package does not detect the shortages itself.
//
// A publisher waits in the same way for a single queue that package blocking has blocked.
package alarm

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/outbox/blocking"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	reasonBytesMax = 255 // limits the length of a reason received from a peer
	// recheckInterval is how often a blocked publisher checks whether its queue has a new leader.
	recheckInterval = 250 * time.Millisecond
)

// Table holds the alarms of this node and its connected peers.
type Table struct {
	Blocked *blocking.Table

	peers     *peer.Peers
	view      func() *meta.View
	anyRaised atomic.Bool // read for every publish
	sendMu    sync.Mutex  // held from reading the local alarm until it is sent, so the last frame is the newest

	mu      sync.Mutex
	alarms  map[mq.NodeID]mq.Alarm
	changed chan struct{} // closed and replaced whenever an alarm or the blocked queues change
}

// New returns a Table without alarms.
func New(peers *peer.Peers, view func() *meta.View) *Table {
	t := &Table{peers: peers, view: view, alarms: map[mq.NodeID]mq.Alarm{}, changed: make(chan struct{})}
	t.Blocked = blocking.New(peers, view, t.wakePublishers)
	return t
}

// set raises or changes a node's alarm. The zero value clears it.
func (t *Table) set(node mq.NodeID, alarm mq.Alarm) {
	alarm.Text = alarm.Text[:min(len(alarm.Text), reasonBytesMax)]
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.alarms[node] == alarm {
		return
	}

	t.alarms[node] = alarm
	if !alarm.Raised() {
		delete(t.alarms, node)
	}
	t.anyRaised.Store(len(t.alarms) > 0)
	t.wakePublishersLocked()
}

func (t *Table) wakePublishers() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wakePublishersLocked()
}

func (t *Table) wakePublishersLocked() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// Raised reports whether any node has an alarm. It takes no lock.
func (t *Table) Raised() bool { return t.anyRaised.Load() }

// MayBlock reports whether any node has an alarm, or any queue is blocked. It takes no lock.
func (t *Table) MayBlock() bool { return t.Raised() || t.Blocked.BlocksAny() }

// Alarm returns a node's alarm.
func (t *Table) Alarm(node mq.NodeID) mq.Alarm {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.alarms[node]
}

// LowOnMemory reports whether the leader of a group has a memory alarm.
func (t *Table) LowOnMemory(g mq.GroupID) bool {
	if !t.Raised() {
		return false
	}
	leader, known := t.peers.Leader(g)
	return known && t.Alarm(leader.Node).Memory
}

// AnyLowOnMemory reports whether any node has a memory alarm.
func (t *Table) AnyLowOnMemory() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, alarm := range t.alarms {
		if alarm.Memory {
			return true
		}
	}
	return false
}

// LowOnDisk reports whether a disk alarm blocks this node's messages for a group.
func (t *Table) LowOnDisk(g mq.GroupID) bool {
	alarm, _ := t.blockingAlarm([]route.Target{{Group: g}})
	return alarm.Disk
}

// AnyAlarm returns the reason of one of the alarms, or "".
func (t *Table) AnyAlarm() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, alarm := range t.alarms {
		return alarm.Text
	}
	return ""
}

// SetAlarm raises this node's alarm. The zero value clears it.
func (t *Table) SetAlarm(alarm mq.Alarm) {
	t.set(t.peers.Self(), alarm)
	for _, p := range t.peers.Peers() {
		t.SendAlarm(p)
	}
}

// SendAlarm sends this node's alarm state to a peer.
func (t *Table) SendAlarm(to mq.NodeID) {
	t.sendMu.Lock()
	defer t.sendMu.Unlock()
	t.peers.Send(to, encodeFrame(t.Alarm(t.peers.Self())))
}

// ReceiveAlarm handles a peer.FrameAlarm.
func (t *Table) ReceiveAlarm(from mq.NodeID, p *fields.Reader) {
	var alarm mq.Alarm
	p.Decode(frameLayout(&alarm))
	if p.Err() == nil {
		t.set(from, alarm)
	}
}

func encodeFrame(alarm mq.Alarm) []byte {
	return fields.Encode([]byte{peer.FrameAlarm}, frameLayout(&alarm))
}

func frameLayout(alarm *mq.Alarm) func(*fields.Codec) {
	return func(c *fields.Codec) {
		c.Text(&alarm.Text)
		c.Bool(&alarm.Memory, &alarm.Disk)
	}
}

// ForgetAlarm clears the alarm of a disconnected peer.
func (t *Table) ForgetAlarm(node mq.NodeID) {
	if node != t.peers.Self() { // the local alarm must survive the loss of the node's lane to itself
		t.set(node, mq.Alarm{})
	}
}

// AwaitAlarms waits until neither an alarm nor one of its queues blocks a message for targets, or ctx ends. If it has
// to wait, it first calls onBlocked, once.
func (t *Table) AwaitAlarms(ctx context.Context, targets []route.Target, onBlocked func(reason string)) error {
	return t.await(ctx, targets, onBlocked, nil)
}

// AwaitAlarmsOrRelease is AwaitAlarms for a message with mq.Publish.Released.
func (t *Table) AwaitAlarmsOrRelease(ctx context.Context, targets []route.Target, released <-chan struct{}) error {
	return t.await(ctx, targets, func(string) {}, released)
}

func (t *Table) await(ctx context.Context, targets []route.Target, onBlocked func(reason string), released <-chan struct{}) error {
	blocks := t.Blocked.Blocks
	for first := true; ; first = false {
		alarm, changed := t.blockingAlarm(targets)
		id, isQueueBlocked := findQueue(targets, blocks)
		switch {
		case !alarm.Raised() && !isQueueBlocked:
			return nil
		case first && alarm.Raised():
			onBlocked(alarm.Text)
		case first:
			onBlocked(t.Blocked.Reason(id))
		}

		select {
		case <-changed:
		case <-released:
			blocks, released = t.Blocked.BlocksReleased, nil
		case <-time.After(recheckInterval):
		case <-ctx.Done():
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// Blocks reports whether an alarm blocks a message for targets.
func (t *Table) Blocks(targets []route.Target) bool {
	if !t.Raised() {
		return false
	}
	alarm, _ := t.blockingAlarm(targets)
	return alarm.Raised()
}

// HasBlockedQueue reports whether one of the queues of targets is blocked. It takes no lock.
func (t *Table) HasBlockedQueue(targets []route.Target) bool {
	_, found := t.findBlockedQueue(targets)
	return found
}

// Reason returns why AwaitAlarms would wait, or "". It takes no lock unless there is an alarm.
func (t *Table) Reason(targets []route.Target) string {
	if t.Raised() {
		if alarm, _ := t.blockingAlarm(targets); alarm.Raised() {
			return alarm.Text
		}
	}
	if id, found := t.findBlockedQueue(targets); found {
		return t.Blocked.Reason(id)
	}
	return ""
}

func (t *Table) findBlockedQueue(targets []route.Target) (id mq.QueueID, found bool) {
	if !t.Blocked.BlocksAny() {
		return 0, false
	}
	return findQueue(targets, t.Blocked.Blocks)
}

func findQueue(targets []route.Target, matches func(mq.QueueID) bool) (id mq.QueueID, found bool) {
	for i := range targets {
		for _, id := range targets[i].Queues {
			if matches(id) {
				return id, true
			}
		}
	}
	return 0, false
}

// blockingAlarm returns the alarm of this node or of a target's group.
func (t *Table) blockingAlarm(targets []route.Target) (alarm mq.Alarm, changed <-chan struct{}) {
	t.mu.Lock()
	alarm, changed = t.alarms[t.peers.Self()], t.changed
	t.mu.Unlock()

	for i := 0; !alarm.Raised() && i < len(targets); i++ {
		alarm = t.groupAlarm(targets[i].Group)
	}
	return alarm, changed
}

// groupAlarm returns the alarm of a group's leader, or a disk alarm if a majority of its replicas have
// one. Leadership moves away from full disks, so the leader's alarm alone would let the other disks fill up.
func (t *Table) groupAlarm(id mq.GroupID) (alarm mq.Alarm) {
	if leader, known := t.peers.Leader(id); known {
		alarm = t.Alarm(leader.Node)
	}
	group := t.view().Group(id)
	if alarm.Raised() || group == nil {
		return alarm
	}

	full := 0
	for _, node := range group.Replicas {
		if a := t.Alarm(node); a.Disk {
			alarm = a
			full++
		}
	}
	if full <= len(group.Replicas)/2 {
		return mq.Alarm{}
	}
	return alarm
}
