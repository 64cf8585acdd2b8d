package queue

import (
	"bytes"
	"encoding/binary"
	"testing"

	"warren/mq"
)

// linkSender publishes into queue 1 as one channel of a link.
type linkSender struct {
	log   *testLog
	claim mq.Claim
}

func newLinkSender(t *testing.T) linkSender {
	return linkSender{&testLog{t: t, s: New(), term: 1}, mq.Claim{Owner: 1, Window: 1, Sender: mq.Sender{Epoch: 1, Run: 1}, Keys: 4}}
}

// nextChannel returns the sender that replaces c after the link has reconnected.
func (c linkSender) nextChannel() linkSender {
	c.claim.Sender.Run++
	c.claim.Number = 0
	return c
}

func (c *linkSender) enqueueOp(key int) []byte {
	c.claim.Number++
	binary.BigEndian.PutUint64(c.claim.Key[:], uint64(key))
	return AppendEnqueueClaimed(nil, &c.claim, 0, nil, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0))
}

// publish publishes the keys first..last. It returns how many messages were enqueued, and whether any was
// refused.
func (c *linkSender) publish(first, last int) (enqueued int, refused bool) {
	var ops []byte
	for key := first; key <= last; key++ {
		ops = append(ops, c.enqueueOp(key)...)
	}
	fx := c.log.applyBatch(ops)
	return len(fx.Enqueued), len(fx.Results[0].Refused) > 0
}

func (c *linkSender) checkEnqueued(first, last, want int) {
	if got, refused := c.publish(first, last); got != want || refused {
		c.log.t.Fatalf("keys %d to %d: %d enqueued (refused: %v), want %d", first, last, got, refused, want)
	}
}

func TestClaimWindowEvictsOnlySettledKeys(t *testing.T) {
	c := newLinkSender(t)
	c.checkEnqueued(1, 100, 100)
	if keys := len(c.log.s.Queue(1).claimWindows()[0].currentKeys.byKey); keys != 4 {
		t.Errorf("the window has %d keys, want 4", keys)
	}
	c.checkEnqueued(97, 97, 0)
}

func TestInDoubtClaimsSurviveLaterSenders(t *testing.T) {
	c := newLinkSender(t)
	c.checkEnqueued(1, 4, 4)
	for i := 1; i <= 3; i++ {
		c = c.nextChannel()
		c.checkEnqueued(i*1000, i*1000+99, 100)
	}
	c.checkEnqueued(1, 4, 0)
	c = c.nextChannel() // the source may repeat these keys yet again, so they must be kept for the next sender too
	c.checkEnqueued(1, 4, 0)
}

func TestEarlierSenderRefused(t *testing.T) {
	for name, laterSender := range map[string]mq.Sender{"run": {Epoch: 1, Run: 2}, "epoch": {Epoch: 2}} {
		oldSender := newLinkSender(t)
		newSender := oldSender
		newSender.claim.Sender = laterSender
		newSender.checkEnqueued(1, 10, 10)
		for _, key := range []int{1, 10, 11} { // an evicted key, a stored key and a new key
			if enqueued, refused := oldSender.publish(key, key); enqueued > 0 || !refused {
				t.Errorf("earlier %s, key %d: %d enqueued, refused: %v", name, key, enqueued, refused)
			}
		}
	}
}

func TestRefusedMessageLeavesNoClaim(t *testing.T) {
	for _, result := range []EnqueueResult{Full, Buried} {
		c := newLinkSender(t)
		c.log.batch++
		c.log.apply(appendOlderBatch(nil, partRefusalBatch, Origin{Node: 1, Incarnation: 1, Seq: c.log.batch}, []Refusal{{Result: result}}, c.enqueueOp(1)))
		c.checkEnqueued(1, 1, 1)
	}
}

func TestClaimsIsolatedByOwnerAndWindow(t *testing.T) {
	c := newLinkSender(t)
	otherUser, otherLink := c.nextChannel(), c.nextChannel()
	otherUser.claim.Owner++
	otherLink.claim.Window++
	otherUser.checkEnqueued(1, 2, 2)
	otherLink.checkEnqueued(1, 2, 2)
	c.checkEnqueued(1, 2, 2)
}

func TestClaimEvictionTargetsHeaviestOwner(t *testing.T) {
	c := newLinkSender(t)
	c.checkEnqueued(1, 4, 4)
	heavyOwner := c
	heavyOwner.claim.Owner++
	for range claimsWeightMax/windowWeight + 10 {
		heavyOwner.claim.Window++
		heavyOwner.checkEnqueued(1, 1, 1)
		heavyOwner = heavyOwner.nextChannel()
		heavyOwner.checkEnqueued(2, 2, 1)
	}
	weight := 0
	for _, w := range c.log.s.Queue(1).claimWindows() {
		weight += w.weight()
	}
	if tracked := c.log.s.Queue(1).extra.claims.weight; weight != tracked || weight > claimsWeightMax {
		t.Errorf("weight = %d, tracked %d, limit %d", weight, tracked, claimsWeightMax)
	}
	c.checkEnqueued(1, 4, 0)
}

func TestClaimsSurviveSnapshotAndRelocation(t *testing.T) {
	transfers := map[string]func(from, to *State){
		"snapshot": func(from, to *State) {
			if err := to.Restore(from.AppendTo(nil)); err != nil || to.Digest() != from.Digest() || !bytes.Equal(to.AppendTo(nil), from.AppendTo(nil)) {
				t.Fatalf("the restored state differs: %v", err)
			}
		},
		"move": func(from, to *State) {
			if !applyStep(t, to, StepPrepare, 1, nil) || !applyStep(t, to, StepCopy, 1, copyPayload(from, 1, 0)) || !applyStep(t, to, StepActivate, 1, from.AppendQueue(nil, 1, 0)) {
				t.Fatal("the relocation of the queue failed")
			}
		},
	}
	for name, transfer := range transfers {
		oldSender := newLinkSender(t)
		oldSender.checkEnqueued(1, 4, 4)
		c, next := oldSender.nextChannel(), New()
		c.checkEnqueued(5, 6, 2)
		transfer(c.log.s, next)
		if c.log.s = next; name == "move" {
			c.log.batch = 0
		}
		if _, refused := oldSender.publish(7, 7); !refused {
			t.Errorf("%s: the earlier sender is not refused", name)
		}
		c.checkEnqueued(5, 6, 0)
		c.checkEnqueued(1, 4, 0)
		if err := next.Audit(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestClaimWindowShrinks(t *testing.T) {
	c := newLinkSender(t)
	c.claim.Keys = 10_000
	c.checkEnqueued(1, 10_000, 10_000)
	c.claim.Number += 9_999
	c.checkEnqueued(20_000, 20_000, 1)
	if w := &c.log.s.Queue(1).claimWindows()[0].currentKeys; w.peakKeys > 10 || cap(w.entries) > 10 {
		t.Errorf("cap(entries) = %d, peak = %d, want at most 10", cap(w.entries), w.peakKeys)
	}
	c.checkEnqueued(20_000, 20_000, 0)
	if err := c.log.s.Audit(); err != nil {
		t.Error(err)
	}
}

func TestChecksumAndFreshFlagDistinguishEqualKeys(t *testing.T) {
	c := newLinkSender(t)
	c.checkEnqueued(1, 1, 1)
	for i, step := range []struct {
		newSender    bool
		evidence     mq.Evidence
		wantEnqueued int
	}{
		{true, mq.Evidence{Round: 1, Checksum: 7}, 0}, // the key was first recorded without a checksum
		{true, mq.Evidence{Round: 1, Checksum: 7, Fresh: true}, 1},
		{false, mq.Evidence{Round: 2, Checksum: 7, Fresh: true}, 0}, // a retry
		{true, mq.Evidence{Round: 1, Checksum: 7}, 0},
	} {
		if step.newSender {
			c = c.nextChannel()
		}
		c.claim.Evidence = step.evidence
		if enqueued, _ := c.publish(1, 1); enqueued != step.wantEnqueued {
			t.Errorf("step %d: %d enqueued, want %d", i, enqueued, step.wantEnqueued)
		}
	}
	c.checkEnqueued(2, 2, 1)
	c = c.nextChannel()
	c.claim.Checksum++
	c.checkEnqueued(2, 2, 1)
}

// After a cluster is restored from an older copy, its link has a lower epoch than the destination queue has
// seen. The queue refuses the link once, and accepts its next attempt (mq.Evidence.Round).
func TestRefusedSenderTakesOverInNextRound(t *testing.T) {
	restoredLink := newLinkSender(t)
	linkBeforeRestore := restoredLink
	linkBeforeRestore.claim.Sender.Epoch = 9
	linkBeforeRestore.checkEnqueued(1, 1, 1)
	checkRefused := func(round uint32) {
		t.Helper()
		restoredLink.claim.Round = round
		if _, refused := restoredLink.publish(2, 2); !refused {
			t.Fatalf("publish in round %d was accepted, want it refused", round)
		}
	}
	checkRefused(5) // the first refusal may come in any round, because a link also retries when the queue is full
	checkRefused(5)
	snapshot := New()
	q := snapshot.ensureQueue(1)
	if rest := q.restoreClaims(append(restoredLink.log.s.Queue(1).appendClaims(nil), 0)); len(rest) != 1 {
		t.Fatal("a snapshot with a refusal cannot be restored")
	}
	restoredLink.claim.Round = 6
	if _, outdated := q.checkClaim(&restoredLink.claim); outdated {
		t.Error("the snapshot lost the refusal")
	}
	restoredLink.checkEnqueued(1, 2, 1)

	successor := restoredLink.nextChannel()
	successor.checkEnqueued(3, 3, 1)
	checkRefused(6)
}
