package v10

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

// The descriptors of a coordinator's requests (§4.5).
const codeDeclare, codeDischarge = 0x31, 0x32

// coordinatorCredit bounds the requests of a coordinator that have no response yet.
const coordinatorCredit = 64

// coordinator is a link on which the client declares and discharges local transactions (part 4 of the standard).
//
// The handler never waits for a commit, so the connection's other sessions go on meanwhile. A goroutine
// completes the requests one by one, and ends when none is left. Transactions therefore take effect, and requests
// get their responses, in the client's order.
type coordinator struct {
	*link
	canReject  bool // the client accepts the outcome "rejected"; otherwise an error detaches the link
	ctx        context.Context
	cancel     context.CancelFunc
	clientLeft atomic.Bool // the client has ended the link, its session or its connection

	// The handler owns these.
	open     map[uint64]*transaction
	lastDone chan struct{} // closed when the latest request is complete

	unanswered []coordinatorRequest // guarded by the write queue's lock
}

type coordinatorRequest struct {
	id       uint32
	complete func() (wire.State, error)
}

func attachCoordinator(l *link, a *wire.Attach) (linkHandler, error) {
	k := &coordinator{link: l, open: map[uint64]*transaction{}, lastDone: make(chan struct{})}
	k.canReject = a.Source == nil || a.Source.Outcomes.IsNull() || a.Source.Outcomes.HasSymbol("amqp:rejected:list")
	k.ctx, k.cancel = context.WithCancel(l.conn.Context())
	close(k.lastDone)
	a.Target.Capabilities = codec.ValueOf(codec.AppendArray(nil, codec.Symbol,
		"amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn"))
	l.accept(&wire.Attach{SenderSettleMode: a.SenderSettleMode, Source: a.Source, Target: a.Target})
	l.extendCredit(coordinatorCredit)
	l.session.transactions.used.Store(true)
	return k, nil
}

func (k *coordinator) receive(m *incomingMessage) error {
	if m.settled {
		return wire.Errorf(wire.IllegalState, "a request to the coordinator must be sent unsettled")
	}
	var message amqp10.Message
	if err := message.Parse(m.payload); err != nil {
		return err
	}
	var fields [2]codec.Value
	request := message.Value()
	request.ReadFields(fields[:])
	var complete func() (wire.State, error)
	var err error
	switch {
	case request.HasDescriptor(codeDeclare, "amqp:declare:list"):
		complete, err = k.declare(fields[0])
	case request.HasDescriptor(codeDischarge, "amqp:discharge:list"):
		complete, err = k.discharge(fields[0], fields[1])
	default:
		return wire.Errorf(wire.DecodeError, "a request to the coordinator must be an amqp-value with a declare or a discharge")
	}
	if err != nil {
		complete = func() (wire.State, error) { return wire.State{}, err }
	}
	k.respondInOrder(m.id, complete)
	return nil
}

// declare begins a transaction.
func (k *coordinator) declare(globalID codec.Value) (complete func() (wire.State, error), _ error) {
	if !globalID.IsNull() {
		return nil, wire.Errorf(wire.NotImplemented, "distributed transactions are not supported; declare without a global-id")
	}
	t, err := k.conn.transactions.begin(k)
	if err != nil {
		return nil, err
	}
	return func() (wire.State, error) { return wire.State{Kind: wire.Declared, TxnID: t.wireID()}, nil }, nil
}

// discharge ends a transaction. The result commits it or rolls it back.
func (k *coordinator) discharge(id, fail codec.Value) (complete func() (wire.State, error), _ error) {
	if id.Kind() != codec.Binary || !fail.IsNull() && fail.Kind() != codec.Boolean {
		return nil, wire.Errorf(wire.DecodeError, "a discharge needs a binary txn-id, and fail must be a boolean")
	}
	t := k.conn.transactions.find(id.Data)
	if t == nil || t.coordinator != k {
		return nil, unknownTransactionError(id.Data)
	}
	t.end()
	if fail.IsTrue() {
		return func() (wire.State, error) {
			t.rollBack(mq.Fail)
			return wire.State{Kind: wire.Accepted}, nil
		}, nil
	}
	t.prepare()
	return func() (wire.State, error) { return wire.State{Kind: wire.Accepted}, t.commit(k.ctx) }, nil
}

// respondInOrder calls complete after the earlier requests are complete, and settles the request with its result.
func (k *coordinator) respondInOrder(id uint32, complete func() (wire.State, error)) {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	if k.unanswered = append(k.unanswered, coordinatorRequest{id, complete}); len(k.unanswered) == 1 {
		k.lastDone = make(chan struct{})
		go k.completeRequests(k.unanswered[0], k.lastDone)
	}
}

// completeRequests completes r and the requests behind it, and then closes done.
func (k *coordinator) completeRequests(r coordinatorRequest, done chan struct{}) {
	defer close(done)
	defer k.conn.Recover("transaction")
	for more := true; more; {
		outcome, err := r.complete()
		if err != nil {
			outcome = wire.State{Kind: wire.Rejected, Error: k.conn.toWireError(err, actionDischarge)}
		}
		r, more = k.respond(&outcome)
	}
}

// respond settles the oldest request, and returns the next one. Clients take a rejected commit for a rollback, so
// one whose outcome is unknown ends the link instead.
func (k *coordinator) respond(outcome *wire.State) (next coordinatorRequest, ok bool) {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	id := k.unanswered[0].id
	k.unanswered = slices.Delete(k.unanswered, 0, 1)
	if e := outcome.Error; e != nil && (!k.canReject || e.Condition == wire.InternalError) {
		k.fail(e)
	}
	waiting := uint32(len(k.unanswered))
	if !k.failing.Load() {
		k.session.queueDispositionLocked(wire.Receiver, id, id, outcome)
		if k.credit()+waiting <= coordinatorCredit/2 {
			k.grantLocked(coordinatorCredit - waiting)
		}
	}
	if waiting == 0 {
		return next, false
	}
	return k.unanswered[0], true
}

// release rolls back the open transactions. It gives those that are discharged Config.CloseTimeout to complete.
func (k *coordinator) release() {
	verdict := mq.Fail
	if k.session.releasing {
		verdict = k.conn.closeVerdict()
	}
	k.clientLeft.Store(verdict == mq.Fail && k.conn.closeReason.Load() == nil)
	for _, t := range sortedValues(k.open) {
		if t.failure == nil { // otherwise that is the cause
			t.publishes.RecordDiscarded(cmp.Or(k.link.failure, k.session.failure, k.conn.Failure()))
		}
		t.end()
		t.rollBack(verdict)
	}
	k.conn.flushPending()
	defer k.cancel()
	defer time.AfterFunc(k.conn.Config.CloseTimeout, k.cancel).Stop()
	<-k.lastDone
}

func (k *coordinator) handleFlow(*wire.Flow) error { return nil }

func (k *coordinator) describe(*linkInfo) {}
