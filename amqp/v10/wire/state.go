package wire

import "warren/mq/amqp10/codec"

// StateKind is the descriptor of a delivery state, or 0 for none.
type StateKind uint8

// The delivery states (§3.4, §4.5.5). All but Received are outcomes.
const (
	Received StateKind = 0x23
	Accepted StateKind = 0x24
	Rejected StateKind = 0x25
	Released StateKind = 0x26
	Modified StateKind = 0x27
	Declared StateKind = 0x33
)

// txnIDBytesMax is the size of the longest transaction-id (§4.5.4).
const txnIDBytesMax = 32

// State is the state of a delivery. The zero value is null.
type State struct {
	Kind StateKind
	// Transactional marks a transactional-state (§4.5.6). Kind is then its provisional outcome, if any.
	Transactional bool

	DeliveryFailed, UndeliverableHere bool        // for Modified
	Annotations                       codec.Value // for Modified
	Error                             *Error      // for Rejected
	TxnID                             []byte      // for Declared, and if Transactional
}

func (r *fieldReader) readState(name string, s *State) {
	*s = State{}
	code, f := r.readComposite(name)
	if code != codeTransactional {
		r.readOutcome(name, code, &f, s)
		return
	}
	s.Transactional, s.TxnID = true, f.read("txn-id", codec.Binary).Data
	if len(s.TxnID) > txnIDBytesMax {
		f.fail("txn-id", "is longer than 32 bytes")
	}
	code, outcome := f.readComposite("outcome")
	f.readOutcome("outcome", code, &outcome, s)
	r.finishComposite(name, &f, true)
}

// readOutcome reads the fields f of a state that is not transactional.
func (r *fieldReader) readOutcome(name string, code uint64, f *fieldReader, s *State) {
	known := true
	switch s.Kind = StateKind(min(code, 0xff)); s.Kind {
	case 0, Received, Accepted, Released:
	case Rejected:
		s.Error = f.readError()
	case Modified:
		s.DeliveryFailed, s.UndeliverableHere = f.readBool("delivery-failed"), f.readBool("undeliverable-here")
		s.Annotations = f.read("message-annotations", codec.Map)
	case Declared:
		s.TxnID = f.read("txn-id", codec.Binary).Data
	default:
		known = false
	}
	r.finishComposite(name, f, known)
}

func (w *fieldWriter) writeState(s *State) {
	if !s.Transactional {
		w.writeOutcome(s)
		return
	}
	f := beginFields(w.next(), codeTransactional)
	f.writeBinary(s.TxnID)
	f.writeOutcome(s)
	w.buf = f.finish()
}

func (w *fieldWriter) writeOutcome(s *State) {
	if s.Kind == 0 {
		w.skip()
		return
	}
	f := beginFields(w.next(), uint64(s.Kind))
	switch s.Kind {
	case Received: // nothing of the message has arrived
		f.writeUint(0)
		f.buf = codec.AppendUlong(f.next(), 0)
	case Rejected:
		f.writeError(s.Error)
	case Modified:
		f.writeFlag(s.DeliveryFailed)
		f.writeFlag(s.UndeliverableHere)
		f.writeValue(s.Annotations)
	case Declared:
		f.writeBinary(s.TxnID)
	}
	w.buf = f.finish()
}
