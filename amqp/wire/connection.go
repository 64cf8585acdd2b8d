package wire

import (
	"warren/mq"
	"warren/mq/fieldtable"
)

// ConnectionStart offers mechanisms and locales, each list separated by spaces.
type ConnectionStart struct {
	VersionMajor, VersionMinor uint8
	ServerProperties           mq.Table
	Mechanisms, Locales        string
}

func (ConnectionStart) ID() (class, method uint16) { return 10, 10 }

func (m *ConnectionStart) decode(d *decoder) {
	m.VersionMajor = d.octet()
	m.VersionMinor = d.octet()
	m.ServerProperties = d.table()
	m.Mechanisms = d.longstr()
	m.Locales = d.longstr()
}

func (m ConnectionStart) append(dst []byte) []byte {
	dst = append(dst, m.VersionMajor)
	dst = append(dst, m.VersionMinor)
	dst = fieldtable.Append(dst, m.ServerProperties)
	dst = appendLongstr(dst, m.Mechanisms)
	return appendLongstr(dst, m.Locales)
}

// ConnectionStartOk is the response to connection.start with the first SASL response.
type ConnectionStartOk struct {
	ClientProperties            mq.Table
	Mechanism, Response, Locale string
}

func (ConnectionStartOk) ID() (class, method uint16) { return 10, 11 }

func (m *ConnectionStartOk) decode(d *decoder) {
	m.ClientProperties = d.table()
	m.Mechanism = d.shortstr()
	m.Response = d.longstr()
	m.Locale = d.shortstr()
}

func (m ConnectionStartOk) append(dst []byte) []byte {
	dst = fieldtable.Append(dst, m.ClientProperties)
	dst = appendShortstr(dst, m.Mechanism)
	dst = appendLongstr(dst, m.Response)
	return appendShortstr(dst, m.Locale)
}

// ConnectionSecure asks for one more SASL response.
type ConnectionSecure struct {
	Challenge string
}

func (ConnectionSecure) ID() (class, method uint16) { return 10, 20 }

func (m *ConnectionSecure) decode(d *decoder) {
	m.Challenge = d.longstr()
}

func (m ConnectionSecure) append(dst []byte) []byte {
	return appendLongstr(dst, m.Challenge)
}

// ConnectionSecureOk is the response to connection.secure.
type ConnectionSecureOk struct {
	Response string
}

func (ConnectionSecureOk) ID() (class, method uint16) { return 10, 21 }

func (m *ConnectionSecureOk) decode(d *decoder) {
	m.Response = d.longstr()
}

func (m ConnectionSecureOk) append(dst []byte) []byte {
	return appendLongstr(dst, m.Response)
}

// ConnectionTune proposes limits; Heartbeat is in seconds.
type ConnectionTune struct {
	ChannelMax uint16
	FrameMax   uint32
	Heartbeat  uint16
}

func (ConnectionTune) ID() (class, method uint16) { return 10, 30 }

func (m *ConnectionTune) decode(d *decoder) {
	m.ChannelMax = d.short()
	m.FrameMax = d.long()
	m.Heartbeat = d.short()
}

func (m ConnectionTune) append(dst []byte) []byte {
	dst = appendShort(dst, m.ChannelMax)
	dst = appendLong(dst, m.FrameMax)
	return appendShort(dst, m.Heartbeat)
}

// ConnectionTuneOk sets the negotiated limits; 0 requests no limit.
type ConnectionTuneOk ConnectionTune

func (ConnectionTuneOk) ID() (class, method uint16) { return 10, 31 }

func (m *ConnectionTuneOk) decode(d *decoder) { (*ConnectionTune)(m).decode(d) }

func (m ConnectionTuneOk) append(dst []byte) []byte { return ConnectionTune(m).append(dst) }

// ConnectionOpen opens a virtual host.
type ConnectionOpen struct {
	VirtualHost string
}

func (ConnectionOpen) ID() (class, method uint16) { return 10, 40 }

func (m *ConnectionOpen) decode(d *decoder) {
	m.VirtualHost = d.shortstr()
	d.shortBytes() // reserved
	d.octet()      // reserved
}

func (m ConnectionOpen) append(dst []byte) []byte {
	dst = appendShortstr(dst, m.VirtualHost)
	dst = append(dst, 0)  // reserved
	return append(dst, 0) // reserved
}

// ConnectionOpenOk is the response to connection.open.
type ConnectionOpenOk struct{}

func (ConnectionOpenOk) ID() (class, method uint16) { return 10, 41 }

func (*ConnectionOpenOk) decode(d *decoder) {
	d.shortBytes() // reserved
}

func (ConnectionOpenOk) append(dst []byte) []byte {
	return append(dst, 0) // reserved
}

// ConnectionClose closes the connection. ClassID and MethodID identify the method that failed, if any.
type ConnectionClose struct {
	ReplyCode         mq.Code
	ReplyText         string
	ClassID, MethodID uint16
}

func (ConnectionClose) ID() (class, method uint16) { return 10, 50 }

func (m *ConnectionClose) decode(d *decoder) {
	m.ReplyCode = mq.Code(d.short())
	m.ReplyText = d.shortstr()
	m.ClassID = d.short()
	m.MethodID = d.short()
}

func (m ConnectionClose) append(dst []byte) []byte {
	dst = appendShort(dst, uint16(m.ReplyCode))
	dst = appendShortstr(dst, m.ReplyText)
	dst = appendShort(dst, m.ClassID)
	return appendShort(dst, m.MethodID)
}

// ConnectionCloseOk is the response to connection.close.
type ConnectionCloseOk struct{ noArguments }

func (ConnectionCloseOk) ID() (class, method uint16) { return 10, 51 }

// ConnectionBlocked notifies a publisher that it is blocked (RabbitMQ).
type ConnectionBlocked struct {
	Reason string
}

func (ConnectionBlocked) ID() (class, method uint16) { return 10, 60 }

func (m *ConnectionBlocked) decode(d *decoder) {
	m.Reason = d.shortstr()
}

func (m ConnectionBlocked) append(dst []byte) []byte {
	return appendShortstr(dst, m.Reason)
}

// ConnectionUnblocked notifies a publisher that it is no longer blocked (RabbitMQ).
type ConnectionUnblocked struct{ noArguments }

func (ConnectionUnblocked) ID() (class, method uint16) { return 10, 61 }

// ConnectionUpdateSecret replaces the credentials of a live connection (RabbitMQ).
type ConnectionUpdateSecret struct {
	NewSecret, Reason string
}

func (ConnectionUpdateSecret) ID() (class, method uint16) { return 10, 70 }

func (m *ConnectionUpdateSecret) decode(d *decoder) {
	m.NewSecret = d.longstr()
	m.Reason = d.shortstr()
}

func (m ConnectionUpdateSecret) append(dst []byte) []byte {
	dst = appendLongstr(dst, m.NewSecret)
	return appendShortstr(dst, m.Reason)
}

// ConnectionUpdateSecretOk is the response to connection.update-secret (RabbitMQ).
type ConnectionUpdateSecretOk struct{ noArguments }

func (ConnectionUpdateSecretOk) ID() (class, method uint16) { return 10, 71 }
