package wire

import "warren/mq/amqp10/codec"

// SASLMechanisms lists the mechanisms that a server offers (§5.3.3.1).
type SASLMechanisms struct{ Mechanisms codec.Value }

// Append implements Performative.
func (m *SASLMechanisms) Append(dst []byte) []byte {
	w := beginFields(dst, codeSASLMechanisms)
	w.writeValue(m.Mechanisms)
	return w.finish()
}

// SASLInit selects a mechanism (§5.3.3.2).
type SASLInit struct {
	Mechanism string
	Response  []byte // nil if the client waits for a challenge
	Hostname  string
}

// Append implements Performative.
func (i *SASLInit) Append(dst []byte) []byte {
	w := beginFields(dst, codeSASLInit)
	w.writeText(codec.Symbol, i.Mechanism)
	w.writeBinary(i.Response)
	w.writeText(codec.String, i.Hostname)
	return w.finish()
}

// SASLChallenge asks the client for a response (§5.3.3.3).
type SASLChallenge struct{ Challenge []byte }

// Append implements Performative.
func (c *SASLChallenge) Append(dst []byte) []byte {
	return appendSASLData(dst, codeSASLChallenge, c.Challenge)
}

// SASLResponse responds to a challenge (§5.3.3.4).
type SASLResponse struct{ Response []byte }

// Append implements Performative.
func (r *SASLResponse) Append(dst []byte) []byte {
	return appendSASLData(dst, codeSASLResponse, r.Response)
}

func appendSASLData(dst []byte, code uint64, data []byte) []byte {
	w := beginFields(dst, code)
	w.buf = codec.AppendBytes(w.next(), codec.Binary, data)
	return w.finish()
}

// SASLCode is the result of an authentication (§5.3.3.6).
type SASLCode uint8

// The results of an authentication.
const (
	SASLOK SASLCode = iota
	SASLAuth
	SASLSys
	SASLSysPerm
	SASLSysTemp
)

// SASLOutcome ends the authentication (§5.3.3.5).
type SASLOutcome struct{ Code SASLCode }

// Append implements Performative.
func (o *SASLOutcome) Append(dst []byte) []byte {
	w := beginFields(dst, codeSASLOutcome)
	w.writeUbyte(uint8(o.Code))
	return w.finish()
}
