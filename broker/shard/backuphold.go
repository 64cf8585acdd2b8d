package shard

import (
	"math/rand/v2"
	"time"

	"warren/broker/admin/backup"
	"warren/mq"
)

// backupHolds suspends the group's handovers while backups capture the groups; see package backup. The
// handovers resume when the last hold is released or has expired. Holds end with the term.
type backupHolds struct {
	featureBase
	byNumber map[uint64]*backupHold
}

type backupHold struct {
	expiry  *time.Timer
	respond func(number uint64, err error) // nil once it was called
}

func (bh *backupHolds) stop() {
	for number := range bh.byNumber {
		bh.remove(number)
	}
}

// HoldHandovers implements backup.Group.
func (s *Replica) HoldHandovers(timeout time.Duration, respond func(number uint64, err error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		respond(0, backup.ErrNotLeader)
		return
	}
	s.leader.backupHolds.add(timeout, respond)
}

// ReleaseHandovers implements backup.Group. Without the lease, another leader may have continued the
// handovers.
func (s *Replica) ReleaseHandovers(number uint64) (wasHeld bool) {
	s.withLeader(func(l *leader) { wasHeld = l.backupHolds.remove(number) && l.log.Lease() })
	return wasHeld
}

func (bh *backupHolds) add(timeout time.Duration, respond func(number uint64, err error)) {
	number := rand.Uint64() | 1 // random, so that no other term or process has it
	h := &backupHold{respond: respond, expiry: bh.l.after(timeout, func() { bh.remove(number) })}
	bh.byNumber[number] = h
	bh.l.sender.SetSuspended(true)
	bh.l.proposer.AfterApplied(func() { h.respondOnce(number, nil) })
}

// remove ends a hold, and reports whether it existed.
func (bh *backupHolds) remove(number uint64) bool {
	h := bh.byNumber[number]
	if h == nil {
		return false
	}
	delete(bh.byNumber, number)
	h.expiry.Stop()
	h.respondOnce(0, backup.ErrNotLeader)
	bh.l.sender.SetSuspended(len(bh.byNumber) > 0)
	return true
}

func (h *backupHold) respondOnce(number uint64, err error) {
	if h.respond != nil {
		h.respond(number, err)
		h.respond = nil
	}
}

// finalLettersForBackup describes the final dead letters of the deleted queues.
func (cs *closings) finalLettersForBackup() map[mq.QueueID]backup.FinalLetters {
	all := make(map[mq.QueueID]backup.FinalLetters, len(cs.finalLetters))
	for id, f := range cs.finalLetters {
		all[id] = backup.FinalLetters{Address: f.address, AtMs: f.closedAtMs, Held: f.held}
	}
	return all
}
