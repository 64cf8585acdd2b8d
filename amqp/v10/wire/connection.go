package wire

import (
	"math"

	"warren/mq/amqp10/codec"
)

// ShovelCapability is the desired capability with which Warren's shovels open a connection. The loss of such a
// connection does not count as a failed delivery, because the messages did not cause it.
const ShovelCapability = "warren:shovel"

// Open negotiates a connection (§2.7.1).
type Open struct {
	ContainerID, Hostname string
	MaxFrameSize          uint32 // 0 is not sent, and is parsed as the default, math.MaxUint32
	ChannelMax            uint16
	IdleTimeoutMs         uint32

	OfferedCapabilities, DesiredCapabilities, Properties codec.Value
}

func (o *Open) read(r *fieldReader) {
	o.ContainerID, o.Hostname = r.readText("container-id"), r.readText("hostname")
	o.MaxFrameSize = r.readUint("max-frame-size").Or(math.MaxUint32)
	o.ChannelMax = uint16(r.readNumber("channel-max", codec.Ushort).Or(math.MaxUint16))
	o.IdleTimeoutMs = r.readUint("idle-time-out").Value
	r.next("outgoing-locales")
	r.next("incoming-locales")
	o.OfferedCapabilities, o.DesiredCapabilities, o.Properties = r.readExtensions()
}

// Append implements Performative.
func (o *Open) Append(dst []byte) []byte {
	w := beginFields(dst, codeOpen)
	w.buf = codec.AppendString(w.next(), o.ContainerID)
	w.writeText(codec.String, o.Hostname)
	w.writeOptional(Uint{o.MaxFrameSize, o.MaxFrameSize != 0})
	w.buf = codec.AppendUshort(w.next(), o.ChannelMax)
	w.writeOptional(Uint{o.IdleTimeoutMs, o.IdleTimeoutMs != 0})
	w.skip()
	w.skip()
	return w.finishWithExtensions(o.OfferedCapabilities, o.DesiredCapabilities, o.Properties)
}

// readExtensions reads the last three fields of open, begin and attach.
func (r *fieldReader) readExtensions() (offered, desired, properties codec.Value) {
	return r.readSymbols("offered-capabilities"), r.readSymbols("desired-capabilities"), r.read("properties", codec.Map)
}

func (w *fieldWriter) finishWithExtensions(offered, desired, properties codec.Value) []byte {
	w.writeValue(offered)
	w.writeValue(desired)
	w.writeValue(properties)
	return w.finish()
}

// Begin starts a session (§2.7.2).
type Begin struct {
	RemoteChannel                                  Uint // set in a response
	NextOutgoingID, IncomingWindow, OutgoingWindow uint32
	HandleMax                                      uint32

	OfferedCapabilities, DesiredCapabilities, Properties codec.Value
}

func (b *Begin) read(r *fieldReader) {
	b.RemoteChannel = r.readNumber("remote-channel", codec.Ushort)
	b.NextOutgoingID = r.requireUint("next-outgoing-id")
	b.IncomingWindow, b.OutgoingWindow = r.requireUint("incoming-window"), r.requireUint("outgoing-window")
	b.HandleMax = r.readUint("handle-max").Or(math.MaxUint32)
	b.OfferedCapabilities, b.DesiredCapabilities, b.Properties = r.readExtensions()
}

// Append implements Performative.
func (b *Begin) Append(dst []byte) []byte {
	w := beginFields(dst, codeBegin)
	if b.RemoteChannel.Set {
		w.buf = codec.AppendUshort(w.next(), uint16(b.RemoteChannel.Value))
	} else {
		w.skip()
	}
	w.writeUint(b.NextOutgoingID)
	w.writeUint(b.IncomingWindow)
	w.writeUint(b.OutgoingWindow)
	w.writeUint(b.HandleMax)
	return w.finishWithExtensions(b.OfferedCapabilities, b.DesiredCapabilities, b.Properties)
}

// End ends a session (§2.7.8).
type End struct{ Error *Error }

// Append implements Performative.
func (e *End) Append(dst []byte) []byte {
	w := beginFields(dst, codeEnd)
	w.writeError(e.Error)
	return w.finish()
}

// Close ends a connection (§2.7.9).
type Close struct{ Error *Error }

// Append implements Performative.
func (c *Close) Append(dst []byte) []byte {
	w := beginFields(dst, codeClose)
	w.writeError(c.Error)
	return w.finish()
}
