package wire

import "warren/mq/amqp10/codec"

// Role is the role of a link's endpoint.
type Role bool

// The roles.
const (
	Sender   Role = false
	Receiver Role = true
)

// SenderSettleMode says whether a sender settles its deliveries when it sends them (§2.8.2).
type SenderSettleMode uint8

// The settle modes of a sender. An absent mode is parsed as SenderMixed.
const (
	SenderUnsettled SenderSettleMode = iota
	SenderSettled
	SenderMixed
)

// ReceiverSettleMode says whether a receiver settles before or after the sender (§2.8.3).
type ReceiverSettleMode uint8

// The settle modes of a receiver.
const (
	ReceiverFirst ReceiverSettleMode = iota
	ReceiverSecond
)

// Attach attaches a link to a session (§2.7.3).
type Attach struct {
	Name                 string
	Handle               uint32
	Role                 Role
	SenderSettleMode     SenderSettleMode
	ReceiverSettleMode   ReceiverSettleMode
	Source               *Source
	Target               *Target
	InitialDeliveryCount Uint
	MaxMessageSize       uint64 // 0 for no limit

	OfferedCapabilities, DesiredCapabilities, Properties codec.Value
}

func (a *Attach) read(r *fieldReader) {
	a.Name, a.Handle, a.Role = r.readText("name"), r.requireUint("handle"), r.readRole()
	a.SenderSettleMode = SenderSettleMode(r.readNumber("snd-settle-mode", codec.Ubyte).Or(uint32(SenderMixed)))
	a.ReceiverSettleMode = ReceiverSettleMode(r.readNumber("rcv-settle-mode", codec.Ubyte).Value)
	if a.SenderSettleMode > SenderMixed || a.ReceiverSettleMode > ReceiverSecond {
		r.fail("snd-settle-mode or rcv-settle-mode", "is out of range")
	}
	a.Source, a.Target = r.readSource(), r.readTarget()
	r.next("unsettled")
	r.next("incomplete-unsettled")
	a.InitialDeliveryCount = r.readUint("initial-delivery-count")
	a.MaxMessageSize = r.read("max-message-size", codec.Ulong).Uint64()
	a.OfferedCapabilities, a.DesiredCapabilities, a.Properties = r.readExtensions()
}

// Append implements Performative.
func (a *Attach) Append(dst []byte) []byte {
	w := beginFields(dst, codeAttach)
	w.buf = codec.AppendString(w.next(), a.Name)
	w.writeUint(a.Handle)
	w.writeBool(bool(a.Role))
	w.writeUbyte(uint8(a.SenderSettleMode))
	w.writeUbyte(uint8(a.ReceiverSettleMode))
	w.writeSource(a.Source)
	w.writeTarget(a.Target)
	w.skip()
	w.skip()
	w.writeOptional(a.InitialDeliveryCount)
	if a.MaxMessageSize != 0 {
		w.buf = codec.AppendUlong(w.next(), a.MaxMessageSize)
	} else {
		w.skip()
	}
	return w.finishWithExtensions(a.OfferedCapabilities, a.DesiredCapabilities, a.Properties)
}

// Flow updates the windows of a session and, if it has a handle, the credit of a link (§2.7.4).
type Flow struct {
	NextIncomingID                                 Uint
	IncomingWindow, NextOutgoingID, OutgoingWindow uint32

	Handle, DeliveryCount, LinkCredit, Available Uint
	Drain, Echo                                  bool
	Properties                                   codec.Value
}

func (f *Flow) read(r *fieldReader) {
	f.NextIncomingID, f.IncomingWindow = r.readUint("next-incoming-id"), r.requireUint("incoming-window")
	f.NextOutgoingID, f.OutgoingWindow = r.requireUint("next-outgoing-id"), r.requireUint("outgoing-window")
	f.Handle, f.DeliveryCount = r.readUint("handle"), r.readUint("delivery-count")
	f.LinkCredit, f.Available = r.readUint("link-credit"), r.readUint("available")
	f.Drain, f.Echo, f.Properties = r.readBool("drain"), r.readBool("echo"), r.read("properties", codec.Map)
}

// Append implements Performative.
func (f *Flow) Append(dst []byte) []byte {
	w := beginFields(dst, codeFlow)
	w.writeOptional(f.NextIncomingID)
	w.writeUint(f.IncomingWindow)
	w.writeUint(f.NextOutgoingID)
	w.writeUint(f.OutgoingWindow)
	w.writeOptional(f.Handle)
	w.writeOptional(f.DeliveryCount)
	w.writeOptional(f.LinkCredit)
	w.writeOptional(f.Available)
	w.writeFlag(f.Drain)
	w.writeFlag(f.Echo)
	w.writeValue(f.Properties)
	return w.finish()
}

// Transfer precedes a message, or a part of one, in a frame (§2.7.5).
type Transfer struct {
	Handle        uint32
	DeliveryID    Uint
	DeliveryTag   []byte
	MessageFormat Uint
	Settled, More bool
	State         State
	Resume        bool
	Aborted       bool
}

func (t *Transfer) read(r *fieldReader) {
	t.Handle, t.DeliveryID = r.requireUint("handle"), r.readUint("delivery-id")
	t.DeliveryTag, t.MessageFormat = r.read("delivery-tag", codec.Binary).Data, r.readUint("message-format")
	t.Settled, t.More = r.readBool("settled"), r.readBool("more")
	r.next("rcv-settle-mode")
	r.readState("state", &t.State)
	t.Resume, t.Aborted = r.readBool("resume"), r.readBool("aborted")
}

// Append implements Performative. The size of the encoding does not depend on More.
func (t *Transfer) Append(dst []byte) []byte {
	w := beginFields(dst, codeTransfer)
	w.writeUint(t.Handle)
	w.writeOptional(t.DeliveryID)
	w.writeBinary(t.DeliveryTag)
	w.writeOptional(t.MessageFormat)
	w.writeBool(t.Settled)
	w.writeBool(t.More)
	w.skip()
	w.writeState(&t.State)
	w.writeFlag(t.Resume)
	w.writeFlag(t.Aborted)
	return w.finish()
}

// Disposition changes the state of a range of deliveries (§2.7.6). Role is that of the frame's sender.
type Disposition struct {
	Role        Role
	First, Last uint32 // an absent last is parsed as First
	Settled     bool
	State       State
}

func (d *Disposition) read(r *fieldReader) {
	d.Role, d.First = r.readRole(), r.requireUint("first")
	d.Last, d.Settled = r.readUint("last").Or(d.First), r.readBool("settled")
	r.readState("state", &d.State)
}

// Append implements Performative.
func (d *Disposition) Append(dst []byte) []byte {
	w := beginFields(dst, codeDisposition)
	w.writeBool(bool(d.Role))
	w.writeUint(d.First)
	w.writeOptional(Uint{d.Last, d.Last != d.First})
	w.writeBool(d.Settled)
	w.writeState(&d.State)
	return w.finish()
}

// Detach detaches a link (§2.7.7).
type Detach struct {
	Handle uint32
	Closed bool
	Error  *Error
}

// Append implements Performative.
func (d *Detach) Append(dst []byte) []byte {
	w := beginFields(dst, codeDetach)
	w.writeUint(d.Handle)
	w.writeFlag(d.Closed)
	w.writeError(d.Error)
	return w.finish()
}
