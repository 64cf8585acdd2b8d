package wire

import (
	"bytes"
	"encoding/binary"

	"warren/mq/amqp10/codec"
)

// The protocol headers (§2.2, §5.3.1).
const (
	ProtocolHeader = "AMQP\x00\x01\x00\x00"
	SASLHeader     = "AMQP\x03\x01\x00\x00"
)

const (
	// FrameHeaderBytes is the size of a frame's header.
	FrameHeaderBytes = 8
	// FrameSizeMin is the lowest max-frame-size that a peer may announce.
	FrameSizeMin = 512
	// Heartbeat is an empty frame.
	Heartbeat = "\x00\x00\x00\x08\x02\x00\x00\x00"
)

// The types of frames.
const (
	FrameAMQP = 0
	FrameSASL = 1
)

// Frame is a frame whose body is not parsed. A heartbeat has an empty body.
type Frame struct {
	Type    uint8
	Channel uint16
	Body    []byte
}

// Performative is the described list at the start of a frame's body. It is a pointer to one of this package's
// types.
type Performative interface {
	// Append appends the encoding.
	Append(dst []byte) []byte
}

// AppendFrame appends a frame of the type that p requires.
func AppendFrame(dst []byte, channel uint16, p Performative, payload []byte) []byte {
	dst, start := BeginFrame(dst, channel)
	switch p.(type) {
	case *SASLMechanisms, *SASLInit, *SASLChallenge, *SASLResponse, *SASLOutcome:
		dst[start+5] = FrameSASL
	}
	return FinishFrame(append(p.Append(dst), payload...), start)
}

// BeginFrame appends the header of an AMQP frame. The caller appends the body, and passes start to FinishFrame.
// Unlike AppendFrame, this lets a performative stay on the stack.
func BeginFrame(dst []byte, channel uint16) (_ []byte, start int) {
	return append(dst, 0, 0, 0, 0, FrameHeaderBytes/4, FrameAMQP, byte(channel>>8), byte(channel)), len(dst)
}

// FinishFrame sets the size of the frame at start.
func FinishFrame(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// Parser parses the bodies of frames. The zero value is ready for use.
type Parser struct {
	transfer    Transfer
	flow        Flow
	disposition Disposition
}

// Parse splits a frame's body into its performative and its payload. A *Transfer, *Flow or *Disposition belongs
// to the Parser and aliases body, so it is valid until the next call. Other performatives own their memory.
// Any error is an *Error.
func (p *Parser) Parse(body []byte) (m Performative, payload []byte, err error) {
	v, payload, _ := codec.Split(body)
	code, r := openComposite(v)
	switch code {
	case codeTransfer:
		p.transfer.read(&r)
		m = &p.transfer
	case codeFlow:
		p.flow.read(&r)
		m = &p.flow
	case codeDisposition:
		p.disposition.read(&r)
		m = &p.disposition
	default:
		r.rest = bytes.Clone(r.rest)
		m = readPerformative(code, &r)
	}
	switch {
	case m == nil:
		return nil, nil, Errorf(DecodeError, "the frame does not start with a performative")
	case r.err != nil:
		return nil, nil, r.err
	}
	return m, payload, nil
}

// readPerformative allocates and reads a performative. It returns nil for an unknown code.
func readPerformative(code uint64, r *fieldReader) Performative {
	switch code {
	case codeOpen:
		m := new(Open)
		m.read(r)
		return m
	case codeBegin:
		m := new(Begin)
		m.read(r)
		return m
	case codeAttach:
		m := new(Attach)
		m.read(r)
		return m
	case codeDetach:
		return &Detach{Handle: r.requireUint("handle"), Closed: r.readBool("closed"), Error: r.readError()}
	case codeEnd:
		return &End{Error: r.readError()}
	case codeClose:
		return &Close{Error: r.readError()}
	case codeSASLMechanisms:
		return &SASLMechanisms{Mechanisms: r.readSymbols("sasl-server-mechanisms")}
	case codeSASLInit:
		return &SASLInit{Mechanism: r.readText("mechanism"), Response: r.read("initial-response", codec.Binary).Data, Hostname: r.readText("hostname")}
	case codeSASLChallenge:
		return &SASLChallenge{Challenge: r.read("challenge", codec.Binary).Data}
	case codeSASLResponse:
		return &SASLResponse{Response: r.read("response", codec.Binary).Data}
	case codeSASLOutcome:
		return &SASLOutcome{Code: SASLCode(r.readNumber("code", codec.Ubyte).Or(uint32(SASLSys)))}
	}
	return nil
}
