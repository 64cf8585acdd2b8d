package queue

import (
	"slices"
	"testing"

	"warren/mq"
)

const source mq.QueueID = 1

// stageOps stages one message for each address.
func stageOps(id TransactionID, addresses ...string) (ops []byte) {
	for _, a := range addresses {
		ops = AppendStage(append(ops, enqueueOps(1, source.TransactionQueue())...), id, []byte(a))
	}
	return ops
}

func commitOps(id TransactionID, staged uint64, acknowledged ...mq.Seq) []byte {
	return AppendCommit(nil, &CommitOp{ID: id, Source: source, Staged: staged, Acknowledged: acknowledged})
}

func stagedAddresses(s *State) (all []string) {
	for h := range s.Queue(source.TransactionQueue()).Handovers() {
		all = append(all, string(h.Address))
	}
	return all
}

func TestOneOfTwoCommitsWins(t *testing.T) {
	s := New()
	apply(t, s, typedBatch(1, nil, slices.Concat(enqueueOps(3, source), stageOps(7, "a"), stageOps(5, "lost"), stageOps(7, "b", "a"))))
	s = restoreCopy(t, s)
	commits := typedBatch(2, nil, slices.Concat(commitOps(7, 3, 1), commitOps(5, 1, 1, 2)))
	for _, code := range []Code{Applied, Duplicate} {
		r := apply(t, s, commits).Results[0]
		if want := []Span{{First: 1, Last: 1, Result: Conflict}}; r.Code != code || !slices.Equal(r.Refused, want) {
			t.Errorf("result = %v with %v, want %v with %v", r.Code, r.Refused, code, want)
		}
		s = restoreCopy(t, s)
	}
	if got := stagedAddresses(s); !slices.Equal(got, []string{"a", "b", "a"}) || s.Queue(source.TransactionQueue()).Count() != 3 {
		t.Errorf("handovers to %q, want only the winner's messages", got)
	}
	if got := s.Removals(source); got.Total() != 1 || got[mq.Acknowledged] != 1 || !s.Queue(source).Live(2) {
		t.Errorf("removals = %v, want only the winner's acknowledgement", got)
	}
}

func TestCommitThatFailsChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		before []byte
		staged uint64
		want   EnqueueResult
	}{
		"expired":           {AppendRemove(nil, source, 2, 2, mq.Expired), 1, Conflict},
		"purged":            {appendOlderPurge(nil, source, 2, []mq.Seq{1}, 1), 1, Conflict},
		"rejected":          {AppendBatch(nil, Origin{2, 2, 1}, AppendReject(nil, source, 2, 2)), 1, Conflict},
		"being handed over": {AppendHandover(nil, &HandoverOp{Stage: Begin, Queue: source, Seqs: []mq.Seq{2}, Address: []byte("x")}), 1, Conflict},
		"closed":            {AppendClose(nil, &CloseOp{Queue: source}), 1, Closed},
		"frozen":            {AppendStep(nil, StepFreeze, source, 1, nil), 1, Moved},
		"rolled back":       {AppendDiscardPartial(nil, 1, 1), 1, Incomplete},
		"lacks a message":   {nil, 2, Incomplete},
	} {
		s := New()
		apply(t, s, typedBatch(1, nil, append(enqueueOps(2, source), stageOps(7, "a")...)), c.before)
		fx := apply(t, s, typedBatch(2, nil, commitOps(7, c.staged, 1, 2)))
		if got := fx.Results[0].Refused; !slices.Equal(got, []Span{{Result: c.want}}) || len(fx.Committed) > 0 {
			t.Errorf("%s: refused %v, want %v", name, got, c.want)
		}
		if s = restoreCopy(t, s); !s.Queue(source).Live(1) || s.Queue(source.TransactionQueue()).Count() > 0 || s.HasTransaction(source.TransactionQueue(), 7) {
			t.Errorf("%s: the transaction has left a trace", name)
		}
	}
}

func TestTransactionEndsWithItsLastMessage(t *testing.T) {
	s, id := New(), source.TransactionQueue()
	apply(t, s, typedBatch(1, nil, slices.Concat(enqueueOps(1, source), stageOps(7, "a", "a", "a"), commitOps(7, 3, 1))))
	apply(t, s, AppendDiscardPartial(nil, 1, 1), AppendDelete(nil, source), AppendDelete(nil, id)) // none affects a committed transaction
	for i, seq := range []mq.Seq{2, 1, 3} {
		if s = restoreCopy(t, s); !s.HasTransaction(id, 7) || len(stagedAddresses(s)) != 3-i {
			t.Fatalf("the transaction ended after %d of 3 messages", i)
		}
		if fx := apply(t, s, AppendRemove(nil, id, seq, seq, mq.Moved)); len(fx.Removed) > 0 {
			t.Errorf("counted %v for a transaction queue", fx.Removed)
		}
	}
	if s.HasTransaction(id, 7) || len(s.Queue(id).transactions()) > 0 {
		t.Error("the transaction outlives its messages")
	}
}

func TestRefusalsCountCommits(t *testing.T) {
	s := New()
	ops := slices.Concat(enqueueOps(1, source), commitOps(7, 0, 1), enqueueOps(1, 2), enqueueOps(1, 3))
	fx := apply(t, s, typedBatch(1, []Refusal{{Message: 2, Result: Full}}, ops))
	if want := []Span{{First: 2, Last: 2, Result: Full}}; !slices.Equal(fx.Results[0].Refused, want) || s.Queue(2) != nil || s.Queue(3) == nil {
		t.Errorf("refused %v, want %v", fx.Results[0].Refused, want)
	}
}

func TestDamagedTransactionSnapshotsDoNotPanic(t *testing.T) {
	s := New()
	apply(t, s, typedBatch(1, nil, slices.Concat(enqueueOps(1, source), stageOps(7, "a", "b"), stageOps(8, "c"))))
	snapshot := s.AppendTo(nil)
	for i := range snapshot {
		if New().Restore(snapshot[:i]) == nil {
			t.Errorf("restored the first %d of %d bytes", i, len(snapshot))
		}
		damaged, r := slices.Clone(snapshot), New()
		if damaged[i] ^= 3; r.Restore(damaged) == nil {
			apply(t, r, typedBatch(2, nil, commitOps(7, 2, 1)))
		}
	}
}

func TestRemovalsCompleteTheirTransactions(t *testing.T) {
	s, id := New(), source.TransactionQueue()
	apply(t, s, typedBatch(1, nil, slices.Concat(enqueueOps(3, source), stageOps(9, "a"), stageOps(5, "a"), stageOps(9, "a"), stageOps(7, "a", "a", "a"),
		commitOps(9, 2, 1), commitOps(5, 1, 2), commitOps(7, 3, 3))))
	for _, c := range []struct {
		first, last mq.Seq
		want        []Completed
	}{{1, 1, nil}, {5, 5, nil}, {3, 4, []Completed{{source, 9}}}, {1, 6, []Completed{{source, 5}, {source, 7}}}} {
		for _, replica := range []*State{restoreCopy(t, s), s} {
			if got := apply(t, replica, AppendRemove(nil, id, c.first, c.last, mq.Moved)).Completed; !slices.Equal(got, c.want) {
				t.Errorf("removing %d..%d completed %v, want %v", c.first, c.last, got, c.want)
			}
		}
	}
}
