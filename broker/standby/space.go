package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
)

// Until a round is committed, a standby stores both its last instant and the new messages. If its disk cannot
// hold both, it gives up that instant, and continues as in a first copy with the messages that are still valid.

const (
	// alarmBytesMax is how much a group may receive during a resource alarm.
	alarmBytesMax = 16 << 20
	// alarmTimeout is how long a round waits for an alarm to end.
	alarmTimeout = 12 * time.Second
	// measureBytes is how much a round copies between two measurements of the disk. A fast link could otherwise fill
	// a small disk before its alarm, and leave no space for pruning.
	measureBytes = 4 << 20
	// pruneLag is the lag from which a round spends a step on pruning.
	pruneLag = 5 * time.Second
)

var (
	errAlarm     = errors.New("this standby has a memory or disk alarm: run doctor on it")
	errDiskAlarm = errors.New(diskAlarmText + ": run doctor on it")
	// errSmallRound is like errDiskAlarm, but the round lacks too little to give up the last instant for it.
	errSmallRound = errors.New(errDiskAlarm.Error())
	errFreeing    = errors.New(diskAlarmText + ", and deletes what the primary has removed before it copies the rest")
)

// diskAlarmText lets a primary recognise a disk alarm in a standby's report.
const diskAlarmText = "this standby has a disk alarm"

// Room is what all standbys of a cluster can keep. They cannot erase anything themselves.
type Room struct {
	// MessageBytesMax is the lowest of those that are too full, or 0 if there is none.
	MessageBytesMax int64
	// FullSinceMs is the oldest replication point of those that a disk alarm has stopped, or 0 if there is none.
	FullSinceMs int64
}

// RoomOf returns what the standbys have reported recently.
func RoomOf(v *meta.View, nowMs int64) (room Room) {
	for _, r := range recordsOf(v, stateOf(v), standbyPrefix) {
		if r.age(nowMs) > recordLifetime {
			continue
		}

		if bytes := min(r.MessageBytesMax, math.MaxInt64/2); bytes > 0 {
			room.MessageBytesMax = min(cmp.Or(room.MessageBytesMax, bytes), bytes)
		}
		if pointMs := r.AtMs - r.LagMs; strings.Contains(r.Problem, diskAlarmText) {
			room.FullSinceMs = min(cmp.Or(room.FullSinceMs, pointMs), pointMs)
		}
	}
	return room
}

// prune drops the messages that the round's images no longer have, as far as the state allows.
func (r *round) prune(ctx context.Context, transfers []*transfer) error {
	if r.pointMs-r.st.PointMs < pruneLag.Milliseconds() {
		return nil
	}
	step := queue.MirrorStep{Action: queue.MirrorPrune, Round: r.number, Committed: r.st.Round}
	if r.st.IncompleteSinceMs != 0 {
		step.Action = queue.MirrorPruneCommitted
	}
	err := inParallel(ctx, transfers, func(ctx context.Context, t *transfer) (err error) {
		t.wants, err = r.step(ctx, t.group.ID, &step, true)
		return err
	})
	if err != nil {
		return err
	}
	return r.measureHeldBytes(ctx)
}

func (r *round) measureHeldBytes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var sum atomic.Int64
	err := inParallel(ctx, r.prepared, func(ctx context.Context, g mq.GroupID) error {
		bytes, err := sizeCall.Send(ctx, r.Peers.ToLeader(peer.In(g)), struct{}{})
		sum.Add(bytes)
		return err
	})
	if err == nil {
		r.st.HeldBytes = sum.Load()
	}
	return err
}

// awaitSpace waits until the group may receive more messages. Of wantedBytes, it still lacks lackingBytes.
func (t *transfer) awaitSpace(ctx context.Context, wantedBytes, lackingBytes int64) error {
	// A commit frees space, so an alarm must not stop a small round that leaves fewer bytes than there are now.
	small := tuning.Lower(t.Limits.StandbySlackBytes, int64(alarmBytesMax))
	if t.cutBytes < t.st.HeldBytes && wantedBytes <= small {
		return nil
	}
	if t.LowOnDisk(t.group.ID) && !t.reclaimed.Swap(true) {
		step := queue.MirrorStep{Action: queue.MirrorReclaim, Round: t.number, Committed: t.st.Round}
		if err := t.stepAll(ctx, t.prepared, step); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, alarmTimeout)
	defer cancel()
	switch {
	case t.AwaitAlarms(ctx, t.group.ID) == nil:
		return nil
	case t.LowOnDisk(t.group.ID) && lackingBytes > small:
		return errDiskAlarm
	case t.LowOnDisk(t.group.ID):
		return errSmallRound
	}
	return errAlarm
}

// giveUpInstantIfFull takes the error of a round's transfers, and returns that of the round. If only the
// committed messages leave no space for the cut, it records that the copy is incomplete. The next round then
// prunes them, so no promotion can take the remainder for one instant.
func (r *round) giveUpInstantIfFull(ctx context.Context, failure error) error {
	cutFits := r.cutBytes < r.st.HeldBytes
	if !errors.Is(failure, errDiskAlarm) || !cutFits || r.st.Round == 0 {
		return failure
	}
	next := r.st
	next.IncompleteSinceMs = r.st.PointMs
	next.Round, next.PointMs = 0, 0 // all groups have committed that round before this one began
	if err := r.commit(ctx, &next, 0); err != nil {
		return err
	}
	r.st, r.index, r.cursors = next, 0, nil
	r.Log.Warn("the standby has no space for both its old and its new messages; its copy is incomplete until it has caught up")
	return errFreeing
}

// incompleteCopy describes a standby that has no replication point.
func (st *state) incompleteCopy() string {
	if st.IncompleteSinceMs == 0 {
		return "the first copy is incomplete"
	}
	return fmt.Sprintf("the copy is incomplete, because this standby ran out of disk space: it may lack any message that the primary has received, moved or dead-lettered since %s",
		time.UnixMilli(st.IncompleteSinceMs).UTC().Format("2006-01-02 15:04:05 UTC"))
}

func (st *state) refuseIncomplete() error {
	return refuse("%s: wait until it has caught up or, if the primary is lost, add --force to keep the messages that have arrived", st.incompleteCopy())
}
