package queue

import (
	"bytes"
	"encoding/binary"
	"testing"

	"warren/mq"
)

// linkSender publishes into queue 1 as one channel of a link.
type linkSender struct {
	log   *handoverLog
	claim mq.Claim
}

func newLinkSender(t *testing.T) linkSender {
	return linkSender{&handoverLog{t: t, s: New(), term: 1}, mq.Claim{Owner: 1, Window: 1, Sender: mq.Sender{Epoch: 1, Run: 1}, Keys: 4}}
}

// successor returns the link's next channel.
func (c linkSender) successor() linkSender {
	c.claim.Sender.Run++
	c.claim.Number = 0
	return c
}

func (c *linkSender) op(key int) []byte {
	c.claim.Number++
	binary.BigEndian.PutUint64(c.claim.Key[:], uint64(key))
	return AppendEnqueueClaimed(nil, &c.claim, 0, nil, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0))
}

// publish publishes the keys first..last. It returns how many messages were enqueued, and whether any was
// refused.
func (c *linkSender) publish(first, last int) (enqueued int, refused bool) {
	var ops []byte
	for key := first; key <= last; key++ {
		ops = append(ops, c.op(key)...)
	}
	fx := c.log.applyBatch(ops)
	return len(fx.Enqueued), len(fx.Results[0].Refused) > 0
}

func (c *linkSender) wantEnqueued(first, last, want int) {
	if got, refused := c.publish(first, last); got != want || refused {
		c.log.t.Fatalf("keys %d to %d: %d enqueued (refused: %v), want %d", first, last, got, refused, want)
	}
}

func TestClaimWindowEvictsOnlySettledKeys(t *testing.T) {
	c := newLinkSender(t)
	c.wantEnqueued(1, 100, 100)
	if keys := len(c.log.s.Queue(1).claimWindows()[0].currentKeys.byKey); keys != 4 {
		t.Errorf("the window has %d keys, want 4", keys)
	}
	c.wantEnqueued(97, 97, 0)
}

func TestInDoubtClaimsSurviveLaterSenders(t *testing.T) {
	c := newLinkSender(t)
	c.wantEnqueued(1, 4, 4)
	for i := 1; i <= 3; i++ {
		c = c.successor()
		c.wantEnqueued(i*1000, i*1000+99, 100)
	}
	c.wantEnqueued(1, 4, 0)
	c = c.successor() // the repeated keys are still in doubt, so they must be kept for the next sender too
	c.wantEnqueued(1, 4, 0)
}

func TestEarlierSenderFenced(t *testing.T) {
	for name, later := range map[string]mq.Sender{"run": {Epoch: 1, Run: 2}, "epoch": {Epoch: 2}} {
		former := newLinkSender(t)
		current := former
		current.claim.Sender = later
		current.wantEnqueued(1, 10, 10)
		for _, key := range []int{1, 10, 11} { // an evicted key, a stored key and a new key
			if enqueued, refused := former.publish(key, key); enqueued > 0 || !refused {
				t.Errorf("earlier %s, key %d: %d enqueued, refused: %v", name, key, enqueued, refused)
			}
		}
	}
}

func TestRefusedMessageLeavesNoClaim(t *testing.T) {
	for _, bury := range []bool{false, true} {
		c := newLinkSender(t)
		c.log.batch++
		c.log.apply(AppendRefusing(nil, Origin{Node: 1, Incarnation: 1, Seq: c.log.batch}, []Refusal{{Bury: bury}}, c.op(1)))
		c.wantEnqueued(1, 1, 1)
	}
}

func TestClaimsIsolatedByOwnerAndWindow(t *testing.T) {
	c := newLinkSender(t)
	user, link := c.successor(), c.successor()
	user.claim.Owner++
	link.claim.Window++
	user.wantEnqueued(1, 2, 2)
	link.wantEnqueued(1, 2, 2)
	c.wantEnqueued(1, 2, 2)
}

func TestClaimEvictionTargetsHeaviestOwner(t *testing.T) {
	c := newLinkSender(t)
	c.wantEnqueued(1, 4, 4)
	greedy := c
	greedy.claim.Owner++
	for range claimsWeightMax/windowWeight + 10 {
		greedy.claim.Window++
		greedy.wantEnqueued(1, 1, 1)
		greedy = greedy.successor()
		greedy.wantEnqueued(2, 2, 1)
	}
	weight := 0
	for _, w := range c.log.s.Queue(1).claimWindows() {
		weight += w.weight()
	}
	if counted := c.log.s.Queue(1).extra.claims.weight; weight != counted || weight > claimsWeightMax {
		t.Errorf("weight = %d, tracked %d, limit %d", weight, counted, claimsWeightMax)
	}
	c.wantEnqueued(1, 4, 0)
}

func TestClaimsSurviveSnapshotAndRelocation(t *testing.T) {
	transfers := map[string]func(from, to *State){
		"snapshot": func(from, to *State) {
			if err := to.Restore(from.AppendTo(nil)); err != nil || to.Digest() != from.Digest() || !bytes.Equal(to.AppendTo(nil), from.AppendTo(nil)) {
				t.Fatalf("the restored state differs: %v", err)
			}
		},
		"move": func(from, to *State) {
			if !applyStep(t, to, Expect, 1, nil) || !applyStep(t, to, Place, 1, placePayload(from, 1, 0)) || !applyStep(t, to, Arrive, 1, from.AppendQueue(nil, 1, 0)) {
				t.Fatal("the queue did not arrive")
			}
		},
	}
	for name, transfer := range transfers {
		former := newLinkSender(t)
		former.wantEnqueued(1, 4, 4)
		c, next := former.successor(), New()
		c.wantEnqueued(5, 6, 2)
		transfer(c.log.s, next)
		if c.log.s = next; name == "move" {
			c.log.batch = 0
		}
		if _, refused := former.publish(7, 7); !refused {
			t.Errorf("%s: the earlier sender is not refused", name)
		}
		c.wantEnqueued(5, 6, 0)
		c.wantEnqueued(1, 4, 0)
		if err := next.Audit(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestClaimWindowShrinks(t *testing.T) {
	c := newLinkSender(t)
	c.claim.Keys = 10_000
	c.wantEnqueued(1, 10_000, 10_000)
	c.claim.Number += 9_999
	c.wantEnqueued(20_000, 20_000, 1)
	if w := &c.log.s.Queue(1).claimWindows()[0].currentKeys; w.peakKeys > 10 || cap(w.entries) > 10 {
		t.Errorf("cap(seen) = %d, peak = %d, want at most 10", cap(w.entries), w.peakKeys)
	}
	c.wantEnqueued(20_000, 20_000, 0)
	if err := c.log.s.Audit(); err != nil {
		t.Error(err)
	}
}

func TestEvidenceDistinguishesEqualKeys(t *testing.T) {
	c := newLinkSender(t)
	c.wantEnqueued(1, 1, 1)
	for i, step := range []struct {
		successor bool
		evidence  mq.Evidence
		enqueued  int
	}{
		{true, mq.Evidence{Round: 1, Checksum: 7}, 0}, // the key was first recorded without a checksum
		{true, mq.Evidence{Round: 1, Checksum: 7, Fresh: true}, 1},
		{false, mq.Evidence{Round: 2, Checksum: 7, Fresh: true}, 0}, // a retry
		{true, mq.Evidence{Round: 1, Checksum: 7}, 0},
	} {
		if step.successor {
			c = c.successor()
		}
		c.claim.Evidence = step.evidence
		if enqueued, _ := c.publish(1, 1); enqueued != step.enqueued {
			t.Errorf("step %d: %d enqueued, want %d", i, enqueued, step.enqueued)
		}
	}
	c.wantEnqueued(2, 2, 1)
	c = c.successor()
	c.claim.Checksum++
	c.wantEnqueued(2, 2, 1)
}

// After a cluster is restored from an older copy, its link has a lower epoch than the queue has seen. The
// link is refused once, and accepted in its next round.
func TestRefusedSenderTakesOverInNextRound(t *testing.T) {
	restored := newLinkSender(t)
	preRestore := restored
	preRestore.claim.Sender.Epoch = 9
	preRestore.wantEnqueued(1, 1, 1)
	wantRefused := func(round uint32) {
		t.Helper()
		restored.claim.Round = round
		if _, refused := restored.publish(2, 2); !refused {
			t.Fatalf("publish in round %d was accepted, want it refused", round)
		}
	}
	wantRefused(5) // the first refusal may come in any round, because a full queue also causes new rounds
	wantRefused(5)
	snapshot := New()
	q := snapshot.ensureQueue(1)
	if rest := q.restoreClaims(append(restored.log.s.Queue(1).appendClaims(nil), 0)); len(rest) != 1 {
		t.Fatal("a snapshot with a refusal cannot be restored")
	}
	restored.claim.Round = 6
	if _, fenced := q.checkClaim(&restored.claim); fenced {
		t.Error("the snapshot lost the refusal")
	}
	restored.wantEnqueued(1, 2, 1)

	successor := restored.successor()
	successor.wantEnqueued(3, 3, 1)
	wantRefused(6)
}
