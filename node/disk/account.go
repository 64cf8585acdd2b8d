// Package disk keeps the account of a node's disk space, and decides what happens when that runs out.
//
// A Meter measures the file system, and keeps the ballast. A Keeper adds the messages to make an Account, from which Decide
// derives a Plan. The Keeper carries that out, and measures again. Nothing is forecast. See ADR 111.
package disk

import (
	"time"

	"warren/broker/shard"
	"warren/mq"
)

// Account says what takes the space of a disk. Sizes are in bytes.
type Account struct {
	Space

	// Live is the size of the messages in durable queues and streams, and Paged that of the files of transient queues.
	Live, Paged int64
	// Kept is the size of the trash, and of the acknowledged messages of queues with keep-acknowledged.
	Kept int64
	// IsKeptStuck is set if the last attempt to erase some has failed. A standby cannot, and an undo holds its messages.
	IsKeptStuck bool
	// Log is the size of the Raft log's files.
	Log int64
	// Reserved is what moves of queues and incoming snapshots are about to write.
	Reserved int64
	// Freeing is the space that has gone since the node last freed what it could, and that no message explains: the files
	// of removed messages, the growth of the log, and other programs' files. The next attempt frees or writes off all of it.
	Freeing int64

	// LastEffort is that of the last complete attempt to free space, which has ended SinceFreed ago.
	LastEffort Effort
	SinceFreed time.Duration

	// Queues has those with messages. It is nil unless they were measured, which takes time for each.
	Queues []shard.QueueSize
	// HasLimit reports whether a queue has a length limit, or a stream a retention.
	HasLimit func(mq.QueueID) bool
	// Watermark is the memory high watermark.
	Watermark int64
}

// threshold is a headroom: a part of the space that messages can take in all, up to a maximum. It does not depend on the
// size of the disk, most of which may belong to other programs.
type threshold struct{ percent, bytesMax int64 }

func (t threshold) of(spaceBytes int64) int64 {
	return min(t.bytesMax, max(0, spaceBytes)/100*t.percent)
}

var (
	// critical stops a restore. It is lower than shortageBegins, so that the backup of a blocked queue fits again.
	critical = threshold{percent: 6, bytesMax: 512 << 20}
	// shortageBegins leaves room for the neighbours of a blocked queue, and for its messages that are on their way.
	shortageBegins = threshold{percent: 12, bytesMax: 1024 << 20}
	shortageEnds   = threshold{percent: 15, bytesMax: 1280 << 20}
	// nearlyShort is where only live messages may take more. It also lets the first of several similar disks block a queue.
	nearlyShort = threshold{percent: 22, bytesMax: 4096 << 20}
)

const (
	// Monitors page when less than 1/pagedDivisor of a disk is free.
	pagedDivisor = 5
	// Kept messages may take keptPercent of the room before either that point or nearlyShort. The rest is for what
	// arrives while an erasure is committed, and its space is freed.
	keptPercent = 75
	// Close to that point, they may still take 1/keptDivisorNear of the room before nearlyShort, which no monitor notices.
	// On a disk that is beyond it anyway, they may take 1/keptDivisorBeyond.
	keptDivisorNear, keptDivisorBeyond = 50, 8

	// A copy always fits if it takes at most 1/smallCopyDivisor of the headroom.
	smallCopyDivisor = 16

	// Transient queues are not blocked until they hold transientPercent of the Watermark, which is about what they could
	// hold in memory alone. They need no disk, so a small one must not limit them.
	transientPercent = 90
	// pagingHeadroomMin exceeds what one page-out of transient queues writes.
	pagingHeadroomMin = 16 << 20
)

func (a *Account) messages() int64 { return a.Live + a.Paged + a.Kept }

// capacity returns the space that messages can take in all. Removing one does not change it.
func (a *Account) capacity() int64 { return a.Headroom() + a.Freeing + a.messages() }

// erasable returns the size of the kept messages that can give way now.
func (a *Account) erasable() int64 {
	if a.IsKeptStuck {
		return 0
	}
	return a.Kept
}

// KeptMax returns how much may be kept.
func (a *Account) KeptMax() int64 { return a.keptMaxAfter(a.Freeing) }

// keptMaxAfter is KeptMax for a node that frees so many bytes.
func (a *Account) keptMaxAfter(freed int64) int64 {
	free := a.Free - a.Unwritten + freed + a.Kept // without them

	// No erasure could end an alarm with a higher limit, which an operator may have set on purpose.
	headroom := free
	if free > a.Limit {
		headroom -= a.Limit
	}

	beforeShortage := headroom - nearlyShort.of(headroom+a.Live+a.Paged) - a.Reserved
	beforePaged := free - a.Size/pagedDivisor
	if beforePaged < 0 {
		return max(0, beforeShortage/keptDivisorBeyond)
	}
	return max(0, min(beforeShortage, beforePaged-a.Reserved)/100*keptPercent, beforeShortage/keptDivisorNear)
}

// Room returns how much all copies together may write without making a publisher wait.
func (a *Account) Room() int64 {
	room := a.Headroom() + a.Freeing + a.erasable() - nearlyShort.of(a.capacity())
	return max(0, room, a.Headroom()/smallCopyDivisor)
}

// mayPage reports whether transient queues may take more of the disk. They may if it has room for as much as makes them
// subject to blocking. A smaller disk would be filled by queues that nothing stops, so they get only a hundredth of it.
func (a *Account) mayPage() bool {
	headroom := a.Headroom()
	if a.IsLow() || headroom <= pagingHeadroomMin {
		return false
	}

	beforeShortage := headroom + a.erasable() - shortageBegins.of(a.capacity())
	if a.Paged+max(beforeShortage, headroom/3) >= a.transientBytesMin() {
		return true
	}
	return beforeShortage > 0 && a.Paged < headroom/100
}

func (a *Account) transientBytesMin() int64 { return a.Watermark / 100 * transientPercent }
