package wire

import (
	"cmp"

	"warren/mq/amqp10/codec"
)

// The descriptors of the composite types, other than those of delivery states.
const (
	codeOpen           = 0x10
	codeBegin          = 0x11
	codeAttach         = 0x12
	codeFlow           = 0x13
	codeTransfer       = 0x14
	codeDisposition    = 0x15
	codeDetach         = 0x16
	codeEnd            = 0x17
	codeClose          = 0x18
	codeError          = 0x1d
	codeSource         = 0x28
	codeTarget         = 0x29
	codeCoordinator    = 0x30
	codeTransactional  = 0x34
	codeSASLMechanisms = 0x40
	codeSASLInit       = 0x41
	codeSASLChallenge  = 0x42
	codeSASLResponse   = 0x43
	codeSASLOutcome    = 0x44
)

// symbolicDescriptors maps the names of the composite types to their codes.
var symbolicDescriptors = map[string]uint64{
	"amqp:open:list": codeOpen, "amqp:begin:list": codeBegin, "amqp:attach:list": codeAttach, "amqp:flow:list": codeFlow,
	"amqp:transfer:list": codeTransfer, "amqp:disposition:list": codeDisposition, "amqp:detach:list": codeDetach,
	"amqp:end:list": codeEnd, "amqp:close:list": codeClose, "amqp:error:list": codeError,
	"amqp:source:list": codeSource, "amqp:target:list": codeTarget, "amqp:coordinator:list": codeCoordinator,
	"amqp:received:list": uint64(Received), "amqp:accepted:list": uint64(Accepted), "amqp:rejected:list": uint64(Rejected),
	"amqp:released:list": uint64(Released), "amqp:modified:list": uint64(Modified), "amqp:declared:list": uint64(Declared),
	"amqp:transactional-state:list": codeTransactional, "amqp:sasl-mechanisms:list": codeSASLMechanisms,
	"amqp:sasl-init:list": codeSASLInit, "amqp:sasl-challenge:list": codeSASLChallenge,
	"amqp:sasl-response:list": codeSASLResponse, "amqp:sasl-outcome:list": codeSASLOutcome,
}

// Uint is an optional uint.
type Uint struct {
	Value uint32
	Set   bool
}

// Some returns a Uint that is set.
func Some(n uint32) Uint { return Uint{n, true} }

// Or returns the value, or fallback if it is not set.
func (u Uint) Or(fallback uint32) uint32 {
	if u.Set {
		return u.Value
	}
	return fallback
}

// fieldReader reads the fields of a composite type in order. A field after the last is null.
type fieldReader struct {
	rest []byte
	err  *Error // the first failure
}

// openComposite returns the descriptor and the fields of v. The code is 0 if v is no described list.
func openComposite(v codec.Value) (code uint64, r fieldReader) {
	switch d := v.Descriptor(); d.Kind() {
	case codec.Ulong:
		code = d.Uint64()
	case codec.Symbol:
		code = symbolicDescriptors[string(d.Data)]
	}
	switch {
	case v.Code == codec.List0:
	case v.Code == codec.List && len(v.Data) >= 1:
		r.rest = v.Data[1:]
	case v.Code == codec.List|codec.Wide && len(v.Data) >= 4:
		r.rest = v.Data[4:]
	default:
		code = 0
	}
	return code, r
}

func (r *fieldReader) fail(name, problem string) {
	if r.err == nil {
		r.err = Errorf(DecodeError, "the field %s %s", name, problem)
	}
}

// next returns the next field, or the zero Value if it is null.
func (r *fieldReader) next(name string) codec.Value {
	if len(r.rest) == 0 {
		return codec.Value{}
	}
	if r.rest[0] == codec.Null {
		r.rest = r.rest[1:]
		return codec.Value{}
	}
	v, rest, ok := codec.Split(r.rest)
	if r.rest = rest; !ok {
		r.fail(name, "is truncated")
	}
	return v
}

// read returns the next field, which must be null or of the given kind.
func (r *fieldReader) read(name string, kind byte) codec.Value {
	return r.check(name, r.next(name), kind, kind)
}

func (r *fieldReader) check(name string, v codec.Value, kind, otherKind byte) codec.Value {
	if v.Code == 0 {
		return v
	}
	if k := v.Kind(); k != kind && k != otherKind {
		r.fail(name, "has the wrong type")
		return codec.Value{}
	}
	if v.Code >= codec.List {
		if err := codec.Validate(v); err != nil {
			r.fail(name, "is invalid: "+err.Error())
			return codec.Value{}
		}
	}
	return v
}

func (r *fieldReader) readBool(name string) bool { return r.read(name, codec.Boolean).IsTrue() }

func (r *fieldReader) readUint(name string) Uint { return r.readNumber(name, codec.Uint) }

func (r *fieldReader) readNumber(name string, kind byte) Uint {
	v := r.read(name, kind)
	return Uint{uint32(v.Uint64()), v.Code != 0}
}

func (r *fieldReader) requireUint(name string) uint32 {
	n := r.readUint(name)
	if !n.Set {
		r.fail(name, "is mandatory")
	}
	return n.Value
}

func (r *fieldReader) readRole() Role {
	v := r.read("role", codec.Boolean)
	if v.Code == 0 {
		r.fail("role", "is mandatory")
	}
	return Role(v.IsTrue())
}

// readText reads a string or a symbol. Clients confuse the two.
func (r *fieldReader) readText(name string) string { return string(r.readTextValue(name).Data) }

func (r *fieldReader) readTextValue(name string) codec.Value {
	return r.check(name, r.next(name), codec.String, codec.Symbol)
}

// readSymbols reads a field with multiple symbols.
func (r *fieldReader) readSymbols(name string) codec.Value {
	v := r.next(name)
	if v.IsText() {
		return v
	}
	return r.check(name, v, codec.Array, codec.List)
}

// readComposite starts to read a field of a composite type. The code is 0 if the field is null or invalid.
// Otherwise the caller reads from f, and calls finishComposite.
func (r *fieldReader) readComposite(name string) (code uint64, f fieldReader) {
	v := r.next(name)
	if v.Code == 0 {
		return 0, f
	}
	if code, f = openComposite(v); code == 0 {
		r.fail(name, "has the wrong type")
	}
	return code, f
}

func (r *fieldReader) finishComposite(name string, f *fieldReader, isExpectedType bool) {
	if !isExpectedType {
		r.fail(name, "has the wrong type")
	}
	r.err = cmp.Or(r.err, f.err)
}

// fieldWriter appends the fields of a composite type in order, and omits trailing nulls.
type fieldWriter struct {
	buf          []byte
	start, count int
	skipped      int // null fields that are not written yet
}

func beginFields(dst []byte, code uint64) (w fieldWriter) {
	w.buf, w.start = codec.Begin(codec.AppendDescriptor(dst, code), codec.List)
	return w
}

func (w *fieldWriter) finish() []byte { return codec.Finish(w.buf, w.start, w.count) }

func (w *fieldWriter) skip() { w.skipped++ }

// next returns the buffer to which the caller appends the next field.
func (w *fieldWriter) next() []byte {
	for w.count += w.skipped + 1; w.skipped > 0; w.skipped-- {
		w.buf = append(w.buf, codec.Null)
	}
	return w.buf
}

func (w *fieldWriter) writeBool(b bool) { w.buf = codec.AppendBool(w.next(), b) }

// writeFlag writes a boolean whose default is false.
func (w *fieldWriter) writeFlag(b bool) {
	if b {
		w.writeBool(true)
	} else {
		w.skip()
	}
}

func (w *fieldWriter) writeUbyte(n uint8) { w.buf = append(w.next(), codec.Ubyte, n) }

func (w *fieldWriter) writeUint(n uint32) { w.buf = codec.AppendUint(w.next(), n) }

func (w *fieldWriter) writeOptional(n Uint) {
	if n.Set {
		w.writeUint(n.Value)
	} else {
		w.skip()
	}
}

// writeText writes a string or a symbol, or null if s is empty.
func (w *fieldWriter) writeText(code byte, s string) {
	if s != "" {
		w.buf = codec.AppendBytes(w.next(), code, s)
	} else {
		w.skip()
	}
}

// writeBinary writes b, or null if it is nil.
func (w *fieldWriter) writeBinary(b []byte) {
	if b != nil {
		w.buf = codec.AppendBytes(w.next(), codec.Binary, b)
	} else {
		w.skip()
	}
}

func (w *fieldWriter) writeValue(v codec.Value) {
	if !v.IsNull() {
		w.buf = codec.AppendValue(w.next(), v)
	} else {
		w.skip()
	}
}

// Symbols returns the value of a field with multiple symbols, such as capabilities.
func Symbols(symbols ...string) codec.Value {
	return codec.ValueOf(codec.AppendArray(nil, codec.Symbol, symbols...))
}
