package shortage

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/admin/trash"
	"warren/cluster/await"
)

// Kept messages give way while the headroom is below nearlyShort plus a lead. The lead is the space that arriving
// messages take until an erasure has been committed, and a compaction and a snapshot have followed.
var (
	leadMin = threshold{perMille: 100, bytesMax: 128 << 20} // for a burst that has not begun
	leadMax = threshold{perMille: 250, bytesMax: 4096 << 20}
	// erasureStep is erased beyond the need, because each erasure costs a snapshot.
	erasureStep = threshold{perMille: 25, bytesMax: 256 << 20}
	// negligible kept messages would not delay a shortage, so they stay.
	negligible = threshold{perMille: 1, bytesMax: 1 << 20}
)

const (
	// The lead is the growth of leadSeconds.
	leadSeconds = 4
	// A disk with an alarm is full if less than 1/fullDivisor of it is free. It then keeps nothing.
	fullDivisor = 1000
	// deletionDelay is how long files may take to disappear after a reclaim has released them.
	deletionDelay = 100 * time.Millisecond
	// erasureTimeout keeps an unavailable group from delaying the next erasures in the others for long.
	erasureTimeout = 2 * time.Second
	// applyPause lets this node's replicas follow an erasure.
	applyPause = 10 * time.Millisecond
	// After an attempt that has found nothing to erase, or has failed, the next follows after fruitlessPause.
	fruitlessPause = 250 * time.Millisecond
	logInterval    = time.Minute
)

// IsAmple reports whether a headroom is above all thresholds at which a node with a disk of that size acts.
func IsAmple(headroom, diskBytes int64) bool {
	return headroom > nearlyShort.bytes(diskBytes)+leadMax.bytes(diskBytes)+erasureStep.bytes(diskBytes)
}

// RoomSources are the dependencies of a RoomMaker.
type RoomSources struct {
	// Disk returns the free bytes, the limit of the alarm, and the size of the disk.
	Disk func() (free, limit, size int64)
	// MessageBytes returns the size of all messages on the disk, including the kept ones.
	MessageBytes func() int64
	// KeptBytes returns the size of the kept messages that this node can have erased.
	KeptBytes func() int64
	// GiveWay is trash.Service.GiveWay.
	GiveWay func(context.Context, trash.Goal) (found bool, _ error)
	// NowMs is the clock that dates removals.
	NowMs func() int64
	// SurplusLogBytes and RequestReclaim are as in Sources.
	SurplusLogBytes func() int64
	RequestReclaim  func()
}

// RoomMaker erases kept messages before they cause a shortage: the trash, and the acknowledged messages of queues with
// keep-acknowledged. It does nothing on a node that keeps none. See ADR 103.
type RoomMaker struct {
	sources RoomSources
	slog    *slog.Logger
	wake    chan struct{} // cap 1

	alarmSinceMs atomic.Int64 // 0 while the disk has headroom
	cannotErase  atomic.Bool  // the last step has failed, or found nothing to erase

	mu           sync.Mutex
	erased       erasedSpace
	needsReclaim bool

	// Owned by Run.
	growth   growth
	loggedAt time.Time
}

// NewRoomMaker returns a RoomMaker. The node must call its Run.
func NewRoomMaker(sources RoomSources, log *slog.Logger) *RoomMaker {
	return &RoomMaker{sources: sources, slog: log, wake: make(chan struct{}, 1)}
}

// SetHeadroom is called after each measurement of the disk. It does not block.
func (m *RoomMaker) SetHeadroom(bytes int64) {
	if bytes > 0 {
		m.alarmSinceMs.Store(0)
	} else {
		m.alarmSinceMs.CompareAndSwap(0, m.sources.NowMs())
	}

	if bytes < 2*(nearlyShort.bytesMax+leadMax.bytesMax) || m.NeedsReclaim() {
		await.Wake(m.wake)
	}
}

// NeedsReclaim reports whether the space of erased messages must be freed now, whatever that costs.
func (m *RoomMaker) NeedsReclaim() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.needsReclaim
}

// YieldingBytes returns the space that the disk gains once all kept messages have given way.
func (m *RoomMaker) YieldingBytes() int64 {
	kept, unfreed := m.measureKept()
	return kept + unfreed
}

// DueBytes returns the size of the kept messages if some of them are about to be erased, and otherwise 0.
func (m *RoomMaker) DueBytes() int64 {
	kept, unfreed := m.measureKept()
	if kept == 0 || m.cannotErase.Load() {
		return 0
	}

	free, limit, _ := m.sources.Disk()
	expected := free - limit + m.sources.SurplusLogBytes() + unfreed
	if expected >= nearlyShort.bytes(expected+m.sources.MessageBytes()) { // check wants this much, and a lead
		return 0
	}
	return kept
}

// BeginReclaim reports whether the reclaim that follows must be urgent. If so, the caller must call EndReclaim after it.
func (m *RoomMaker) BeginReclaim() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	isNeeded := m.needsReclaim
	if isNeeded {
		m.needsReclaim = false
		m.erased.beginReclaim()
	}
	return isNeeded
}

// EndReclaim is called with the unused space that the reclaim could not free yet.
func (m *RoomMaker) EndReclaim(retainedBytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.erased.endReclaim(time.Now(), retainedBytes)
}

// measureKept returns the size of the kept messages, and of the erased ones whose space is not free yet.
func (m *RoomMaker) measureKept() (kept, unfreed int64) {
	m.mu.Lock()
	defer m.mu.Unlock()

	kept = m.sources.KeptBytes() // under the lock, or an older measurement could follow a newer one
	return kept, m.erased.measure(time.Now(), kept)
}

// Run judges each measurement, until ctx ends.
func (m *RoomMaker) Run(ctx context.Context) {
	for {
		select {
		case <-m.wake:
			m.step(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (m *RoomMaker) step(ctx context.Context) {
	goal, mustErase := m.check()
	hasErased := mustErase && m.giveWay(ctx, goal)
	m.cannotErase.Store(mustErase && !hasErased)

	switch {
	case hasErased:
		await.For(ctx, applyPause)
		await.Wake(m.wake) // during an alarm, the next measurement takes a second
	case mustErase:
		await.For(ctx, fruitlessPause)
	}
}

// check measures the disk, and returns which kept messages must go, if any.
func (m *RoomMaker) check() (goal trash.Goal, mustErase bool) {
	// The disk is measured last. Space that is freed meanwhile then counts twice, and does not make more messages go.
	kept, unfreed := m.measureKept()
	if kept == 0 && unfreed == 0 {
		m.growth = growth{}
		m.setShort(false)
		return goal, false
	}
	surplus, messages := m.sources.SurplusLogBytes(), m.sources.MessageBytes()
	free, limit, size := m.sources.Disk()

	headroom := free - limit // negative during an alarm
	space := max(0, headroom+surplus+unfreed+messages)
	lead := min(max(leadSeconds*m.growth.measure(time.Now(), messages, free), leadMin.bytes(space)), leadMax.bytes(space))
	wanted := nearlyShort.bytes(space) + lead
	m.setShort(headroom < wanted)

	expected := headroom + surplus + unfreed
	if expected >= wanted || kept == 0 {
		return goal, false
	}
	if canHelp(kept, expected, free, space) || headroom < 0 && free < size/fullDivisor {
		return trash.Goal{BytesMax: max(0, kept-(wanted-expected)-erasureStep.bytes(space))}, true
	}

	// A removal during an alarm is its remedy, or a part of that, so it must free its space.
	goal.SinceMs = m.alarmSinceMs.Load()
	return goal, goal.SinceMs != 0
}

// canHelp reports whether erasing all kept messages would make a difference. expected is the headroom without that.
func canHelp(kept, expected, free, space int64) bool {
	if expected+kept > 0 {
		return kept > negligible.bytes(space)
	}

	// The alarm would stay, as when an operator has raised it on purpose. But a node needs some space even to free more.
	return kept > max(free, negligible.bytesMax)
}

// setShort requests a reclaim if the disk needs the space of erased messages.
func (m *RoomMaker) setShort(isShort bool) {
	m.mu.Lock()
	m.needsReclaim = isShort && m.erased.awaitsReclaim(time.Now())
	needsReclaim := m.needsReclaim
	m.mu.Unlock()

	if needsReclaim {
		m.sources.RequestReclaim()
	}
}

func (m *RoomMaker) giveWay(ctx context.Context, goal trash.Goal) (ok bool) {
	erasureCtx, cancel := context.WithTimeout(ctx, erasureTimeout)
	defer cancel()
	found, err := m.sources.GiveWay(erasureCtx, goal)

	if (found || err != nil) && ctx.Err() == nil && time.Since(m.loggedAt) >= logInterval {
		m.loggedAt = time.Now()
		if err != nil {
			m.slog.Warn("the disk is getting short of space, but kept messages could not be erased; retrying", "err", err)
		} else {
			m.slog.Info("the disk is getting short of space, so the oldest kept messages are erased; see warren ctl timeline")
		}
	}
	return found && err == nil
}
