package v10test

import (
	"warren/amqp/v10/wire"
	"warren/mq/amqp10/codec"
)

// The descriptors of a coordinator's requests.
const declareCode, dischargeCode = 0x31, 0x32

// Declare returns the message that begins a local transaction.
func Declare() []byte {
	return append(codec.AppendDescriptor(codec.AppendDescriptor(nil, valueSection), declareCode), codec.List0)
}

// Discharge returns the message that commits a transaction or, if fail is set, rolls it back.
func Discharge(txnID []byte, fail bool) []byte {
	b, start := codec.Begin(codec.AppendDescriptor(codec.AppendDescriptor(nil, valueSection), dischargeCode), codec.List)
	return codec.Finish(codec.AppendBool(codec.AppendBytes(b, codec.Binary, txnID), fail), start, 2)
}

// InTransaction returns the state of a transfer or an outcome in a transaction. kind is 0 for a transfer.
func InTransaction(txnID []byte, kind wire.StateKind) wire.State {
	return wire.State{Kind: kind, Transactional: true, TxnID: txnID}
}

// Coordinator is a link to the transaction coordinator.
type Coordinator struct {
	*Session
	Handle uint32
}

// AttachCoordinator attaches a link to the coordinator, and waits for credit.
func (s *Session) AttachCoordinator() Coordinator {
	s.t.Helper()
	a := &wire.Attach{Source: &wire.Source{}, Target: &wire.Target{Coordinator: true}}
	if s.Attach(a).Target == nil {
		s.t.Fatalf("attach to the coordinator: %v", Expect[*wire.Detach](s).Error)
	}
	Expect[*wire.Flow](s)
	return Coordinator{s, a.Handle}
}

// Call sends a request, and returns its outcome, which must be the next frame other than a flow.
func (c Coordinator) Call(request []byte) wire.State {
	c.t.Helper()
	return c.Outcome(c.Transfer(wire.Transfer{Handle: c.Handle}, request))
}

// Outcome returns the outcome of a message, which must be the next frame other than a flow.
func (c Coordinator) Outcome(id uint32) wire.State {
	c.t.Helper()
	d := Expect[*wire.Disposition](c.Session)
	if d.Role != wire.Receiver || d.First != id || d.Last != id || !d.Settled {
		c.t.Fatalf("got %+v, want the outcome of delivery %d", d, id)
	}
	return d.State
}

// Declare begins a transaction, and returns its ID.
func (c Coordinator) Declare() []byte {
	c.t.Helper()
	outcome := c.Call(Declare())
	if outcome.Kind != wire.Declared {
		c.t.Fatalf("declare: got %+v (%v)", outcome, outcome.Error)
	}
	return outcome.TxnID
}
