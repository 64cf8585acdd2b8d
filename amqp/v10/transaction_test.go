package v10

import (
	"bytes"
	"math"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// txFixture is a session with a coordinator, and a link to the queue q.
type txFixture struct {
	*publishFixture
	coordinator v10test.Coordinator
	sender      uint32
}

func runWithCoordinator(t *testing.T, test func(t *testing.T, f *txFixture)) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		test(t, &txFixture{f, f.AttachCoordinator(), f.AttachSender("/queues/q")})
	})
}

// stage sends a message in a transaction, and returns its provisional outcome.
func (f *txFixture) stage(txn []byte, message []byte) wire.State {
	f.t.Helper()
	outcome := f.coordinator.Outcome(f.Transfer(wire.Transfer{Handle: f.sender, State: v10test.InTransaction(txn, 0)}, message))
	if !outcome.Transactional || !bytes.Equal(outcome.TxnID, txn) {
		f.t.Fatalf("got %+v, want a transactional state", outcome)
	}
	return outcome
}

func (f *txFixture) mustStage(txn []byte, body string) {
	f.t.Helper()
	if outcome := f.stage(txn, v10test.Data([]byte(body))); outcome.Kind != wire.Accepted {
		f.t.Fatalf("got %+v (%v), want accepted", outcome, outcome.Error)
	}
}

func (f *txFixture) discharge(txn []byte, fail bool) uint32 {
	return f.Transfer(wire.Transfer{Handle: f.coordinator.Handle}, v10test.Discharge(txn, fail))
}

func (f *txFixture) commit(txn []byte) {
	f.t.Helper()
	f.wantOutcome(f.discharge(txn, false), wire.Accepted, "")
}

func (f *txFixture) wantCommitError(txn []byte, condition string) {
	f.t.Helper()
	f.wantOutcome(f.discharge(txn, false), wire.Rejected, condition)
}

func (f *txFixture) wantBodies(want string) {
	f.t.Helper()
	synctest.Wait()
	if got := f.takeBodies("q"); got != want {
		f.t.Fatalf("the queue has %q, want %q", got, want)
	}
}

func (f *txFixture) wantVerdicts(want ...mq.Verdict) {
	f.t.Helper()
	synctest.Wait()
	if got := f.broker.Settled(); !slices.Equal(got, want) {
		f.t.Fatalf("got the verdicts %v, want %v", got, want)
	}
}

// receiveOne returns the link and the ID of a delivery from the queue "other".
func (f *txFixture) receiveOne() (handle, id uint32) {
	f.t.Helper()
	f.wantOutcome(f.send(f.AttachSender("/queues/other"), v10test.Addressing{}, "in"), wire.Accepted, "")
	handle = f.AttachReceiver("/queues/other")
	f.Grant(handle, 1)
	transfer, _ := f.Receive()
	return handle, transfer.DeliveryID.Value
}

func (f *txFixture) acceptUnsettled(txn []byte, id uint32) {
	f.Send(&wire.Disposition{Role: wire.Receiver, First: id, Last: id, State: v10test.InTransaction(txn, wire.Accepted)}, nil)
}

func (f *txFixture) detach(handle uint32) {
	f.t.Helper()
	f.Send(&wire.Detach{Handle: handle, Closed: true}, nil)
	v10test.Expect[*wire.Detach](f.Session)
}

func TestTransactionsAreIndependent(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		a, b, c := f.coordinator.Declare(), f.coordinator.Declare(), f.coordinator.Declare()
		f.mustStage(a, "a")
		f.mustStage(b, "b")
		f.mustStage(c, "c")
		f.mustStage(a, "A")
		f.wantBodies("")
		f.commit(c)
		f.wantOutcome(f.discharge(b, true), wire.Accepted, "")
		f.commit(a)
		f.wantBodies("caA")
		f.wantCommitError(a, wire.TransactionUnknownID)
	})
}

func TestTransactionSpansSessions(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		txn, other := f.coordinator.Declare(), f.Client.Begin(t, 1, math.MaxInt32)
		other.Transfer(wire.Transfer{Handle: other.AttachSender("/queues/q"), Settled: true, State: v10test.InTransaction(txn, 0)}, v10test.Data([]byte("m")))
		other.Send(&wire.End{}, nil)
		v10test.Expect[*wire.End](other)
		f.wantBodies("")
		f.commit(txn)
		f.wantBodies("m")
	})
}

func TestCoordinatorRenewsItsCredit(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		for range 2 * coordinatorCredit {
			f.commit(f.coordinator.Declare())
		}
	})
}

// JMS sends the next declare directly behind a discharge.
func TestCommitWaitsForConfirmsWithoutStoppingTheConnection(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		_, delivery := f.receiveOne()
		txn := f.coordinator.Declare()
		f.mustStage(txn, "m")
		f.Settle(delivery, v10test.InTransaction(txn, wire.Accepted))
		f.broker.HoldConfirms()
		discharge, declare := f.discharge(txn, false), f.Transfer(wire.Transfer{Handle: f.coordinator.Handle}, v10test.Declare())
		f.wantVerdicts()
		f.AttachReceiver("/queues/other") // fails if a disposition comes first
		f.broker.Decide(0, mq.Confirmed)
		f.wantOutcome(discharge, wire.Accepted, "")
		f.wantOutcome(declare, wire.Declared, "")
		f.wantVerdicts(mq.Ack)
	})
}

// Another queue may have taken the message, so the commit must not appear to be rolled back.
func TestRefusedMessageDetachesCoordinatorAndRequeues(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		_, delivery := f.receiveOne()
		txn := f.coordinator.Declare()
		f.mustStage(txn, "m")
		f.Settle(delivery, v10test.InTransaction(txn, wire.Accepted))
		f.broker.HoldConfirms()
		f.discharge(txn, false)
		f.Transfer(wire.Transfer{Handle: f.coordinator.Handle}, v10test.Declare())
		synctest.Wait()
		f.broker.Decide(0, mq.Refused)
		f.wantDetach(wire.InternalError)
		f.wantVerdicts(mq.Fail)
	})
}

func TestCommitFollowsTheBacklogOfItsLink(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		resume := f.stallFirstPublish()
		f.Transfer(wire.Transfer{Handle: f.sender, Settled: true}, v10test.Data([]byte("1")))
		txn := f.coordinator.Declare()
		f.mustStage(txn, "2")
		discharge := f.discharge(txn, false)
		f.wantBodies("")
		resume()
		f.wantOutcome(discharge, wire.Accepted, "")
		f.wantBodies("12")
	})
}

func TestIncompleteTransactionIsRolledBack(t *testing.T) {
	for name, spoil := range map[string]func(f *txFixture, txn []byte){
		"malformed message": func(f *txFixture, txn []byte) {
			if f.stage(txn, []byte("text")).Kind != wire.Rejected {
				f.t.Error("the message is not rejected")
			}
		},
		"partial message": func(f *txFixture, txn []byte) {
			f.Send(&wire.Transfer{Handle: f.sender, DeliveryID: wire.Some(100), More: true, State: v10test.InTransaction(txn, 0)}, []byte{0})
		},
		"message on a detached link": func(f *txFixture, txn []byte) {
			f.Transfer(wire.Transfer{Handle: f.sender, Settled: true}, []byte("text"))
			f.wantDetach(wire.DecodeError)
			f.Transfer(wire.Transfer{Handle: f.sender, State: v10test.InTransaction(txn, 0)}, v10test.Data(nil))
		},
		"outcome of a revoked delivery": func(f *txFixture, txn []byte) {
			_, id := f.receiveOne()
			f.broker.Revoke("other")
			v10test.Expect[*wire.Disposition](f.Session)
			f.Settle(id, v10test.InTransaction(txn, wire.Accepted))
		},
		"unsettled delivery without its link": func(f *txFixture, txn []byte) {
			handle, id := f.receiveOne()
			f.acceptUnsettled(txn, id)
			f.detach(handle)
		},
		"too large": func(f *txFixture, txn []byte) {
			message := v10test.Data(make([]byte, fixtureMessageBytesMax))
			for range frontend.TxBytesMax/fixtureMessageBytesMax - 1 {
				f.stage(txn, message)
			}
			if e := f.stage(txn, message).Error; e == nil || e.Condition != wire.ResourceLimitExceeded {
				f.t.Errorf("the last message has the error %v", e)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithCoordinator(t, func(t *testing.T, f *txFixture) {
				txn := f.coordinator.Declare()
				f.mustStage(txn, "m")
				spoil(f, txn)
				f.wantCommitError(txn, wire.TransactionRollback)
				f.wantBodies("")
				f.sender, txn = f.AttachSender("/queues/q"), f.coordinator.Declare()
				f.mustStage(txn, string(make([]byte, fixtureMessageBytesMax)))
				f.commit(txn)
			})
		})
	}
}

func TestAbortedMessageIsNoPartOfItsTransaction(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		txn := f.coordinator.Declare()
		f.Send(&wire.Transfer{Handle: f.sender, DeliveryID: wire.Some(100), More: true, State: v10test.InTransaction(txn, 0)}, []byte{0})
		f.Send(&wire.Transfer{Handle: f.sender, Aborted: true}, nil)
		f.commit(txn)
	})
}

func TestCommitFailsIfItsQueueIsDeleted(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		txn := f.coordinator.Declare()
		f.mustStage(txn, "m")
		f.change(mq.QueueDelete{Name: "q"})
		f.wantDetach(wire.ResourceDeleted)
		f.wantCommitError(txn, wire.TransactionRollback)
	})
}

func TestUnsettledDeliveryStaysWithTheClientAfterRollback(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		_, id := f.receiveOne()
		txn := f.coordinator.Declare()
		f.acceptUnsettled(txn, id)
		f.wantOutcome(f.discharge(txn, true), wire.Accepted, "")
		f.wantVerdicts()

		txn = f.coordinator.Declare()
		f.acceptUnsettled(txn, id)
		discharge := f.discharge(txn, false)
		if d := v10test.Expect[*wire.Disposition](f.Session); d.Role != wire.Sender || d.First != id || !d.Settled || d.State.Kind != wire.Accepted {
			t.Fatalf("got %+v, want the settlement of the delivery", d)
		}
		f.wantOutcome(discharge, wire.Accepted, "")
		f.wantVerdicts(mq.Ack)
	})
}

func TestSettledDeliveryOutlivesItsLink(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		handle, id := f.receiveOne()
		txn := f.coordinator.Declare()
		f.acceptUnsettled(txn, id)
		f.Settle(id, v10test.InTransaction(txn, wire.Accepted))
		f.detach(handle)
		f.wantVerdicts()
		f.commit(txn)
		f.wantVerdicts(mq.Ack)
	})
}

func TestEndOfCoordinatorRollsBack(t *testing.T) {
	for name, end := range map[string]func(*txFixture){
		"detach":     func(f *txFixture) { f.detach(f.coordinator.Handle) },
		"end":        func(f *txFixture) { f.Send(&wire.End{}, nil) },
		"disconnect": func(f *txFixture) { f.Client.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			runWithCoordinator(t, func(t *testing.T, f *txFixture) {
				_, id := f.receiveOne()
				txn := f.coordinator.Declare()
				f.Settle(id, v10test.InTransaction(txn, wire.Accepted))
				f.mustStage(txn, "m")
				end(f)
				f.wantVerdicts(mq.Fail)
				f.wantBodies("")
			})
		})
	}
}

func TestDetachEndsStalledCommit(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		txn := f.coordinator.Declare()
		f.mustStage(txn, "m")
		f.stallFirstPublish()
		f.discharge(txn, false)
		f.detach(f.coordinator.Handle)
		f.wantBodies("")
	})
}

func TestWorkInUnknownTransactionIsRefused(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		_, id := f.receiveOne()
		f.Transfer(wire.Transfer{Handle: f.sender, State: v10test.InTransaction([]byte("x"), 0)}, v10test.Data([]byte("m")))
		f.wantDetach(wire.TransactionUnknownID)
		f.Settle(id, v10test.InTransaction([]byte("x"), wire.Accepted))
		if e := v10test.Expect[*wire.End](f.Session).Error; e == nil || e.Condition != wire.TransactionUnknownID {
			t.Errorf("the session ends with %v", e)
		}
		f.wantVerdicts(mq.Fail)
		f.wantBodies("")
	})
}

func TestCoordinatorRefusesBadRequests(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		distributed := append(bytes.TrimSuffix(v10test.Declare(), []byte{codec.List0}), codec.List, 2, 1, codec.True)
		f.wantOutcome(f.Transfer(wire.Transfer{Handle: f.coordinator.Handle}, distributed), wire.Rejected, wire.NotImplemented)
		f.wantCommitError(f.AttachCoordinator().Declare(), wire.TransactionUnknownID)

		f.Transfer(wire.Transfer{Handle: f.AttachCoordinator().Handle, Settled: true}, v10test.Declare())
		f.wantDetach(wire.IllegalState)
		f.Transfer(wire.Transfer{Handle: f.AttachCoordinator().Handle}, v10test.Data(nil))
		f.wantDetach(wire.DecodeError)

		acceptsOnly := &wire.Attach{Source: &wire.Source{Outcomes: codec.ValueOf(codec.AppendSymbol(nil, "amqp:accepted:list"))}, Target: &wire.Target{Coordinator: true}}
		f.Attach(acceptsOnly)
		f.Transfer(wire.Transfer{Handle: acceptsOnly.Handle}, v10test.Discharge(nil, false))
		f.wantDetach(wire.TransactionUnknownID)
	})
}

// Each link keeps the ID until its message is complete, outside the memory budget.
func TestLongTransactionIDIsRefused(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		f.Send(&wire.Transfer{Handle: f.sender, DeliveryID: wire.Some(0), More: true, State: v10test.InTransaction(make([]byte, 33), 0)}, nil)
		if e := v10test.Expect[*wire.Close](f.Session).Error; e.Condition != wire.DecodeError {
			t.Errorf("the connection ends with %v", e)
		}
	})
}

func TestRequestsBehindAStalledCommitNeedNoGoroutines(t *testing.T) {
	runWithCoordinator(t, func(t *testing.T, f *txFixture) {
		txn := f.coordinator.Declare()
		f.mustStage(txn, "m")
		resume := f.stallFirstPublish()
		ids := []uint32{f.discharge(txn, false)}
		synctest.Wait()
		before := runtime.NumGoroutine()
		for range coordinatorCredit - 4 {
			ids = append(ids, f.Transfer(wire.Transfer{Handle: f.coordinator.Handle}, v10test.Declare()))
		}
		if synctest.Wait(); runtime.NumGoroutine()-before > len(ids)/2 {
			t.Errorf("%d more goroutines", runtime.NumGoroutine()-before)
		}
		resume()
		for _, id := range ids {
			f.coordinator.Outcome(id)
		}
	})
}
