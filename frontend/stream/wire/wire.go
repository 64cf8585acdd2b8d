// Package wire is the codec of RabbitMQ's stream protocol, for servers and clients. A frame is
//
//	u32 bytes of the rest | u16 key | u16 version | fields
//
// Numbers are big endian. A string has an int16 length; bytes and arrays have an int32 length.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Key identifies a command.
type Key uint16

const (
	KeyDeclarePublisher Key = iota + 1
	KeyPublish
	KeyPublishConfirm
	KeyPublishError
	KeyQueryPublisherSequence
	KeyDeletePublisher
	KeySubscribe
	KeyDeliver
	KeyCredit
	KeyStoreOffset
	KeyQueryOffset
	KeyUnsubscribe
	KeyCreate
	KeyDelete
	KeyMetadata
	KeyMetadataUpdate
	KeyPeerProperties
	KeySaslHandshake
	KeySaslAuthenticate
	KeyTune
	KeyOpen
	KeyClose
	KeyHeartbeat
	KeyRoute
	KeyPartitions
	KeyConsumerUpdate
	KeyExchangeCommandVersions
	KeyStreamStats
	KeyCreateSuperStream
	KeyDeleteSuperStream
	KeyResolveOffsetSpec

	// ResponseBit is set in the key of a response.
	ResponseBit Key = 0x8000
)

// commands has the name and the constructor of each key.
var commands = [...]struct {
	name string
	make func() Command
}{
	KeyDeclarePublisher:        {"declare_publisher", newCommand[DeclarePublisher]},
	KeyPublish:                 {"publish", newCommand[Publish]},
	KeyPublishConfirm:          {"publish_confirm", newCommand[PublishConfirm]},
	KeyPublishError:            {"publish_error", newCommand[PublishError]},
	KeyQueryPublisherSequence:  {"query_publisher_sequence", newCommand[QueryPublisherSequence]},
	KeyDeletePublisher:         {"delete_publisher", newCommand[DeletePublisher]},
	KeySubscribe:               {"subscribe", newCommand[Subscribe]},
	KeyDeliver:                 {"deliver", newCommand[Deliver]},
	KeyCredit:                  {"credit", newCommand[Credit]},
	KeyStoreOffset:             {"store_offset", newCommand[StoreOffset]},
	KeyQueryOffset:             {"query_offset", newCommand[QueryOffset]},
	KeyUnsubscribe:             {"unsubscribe", newCommand[Unsubscribe]},
	KeyCreate:                  {"create_stream", newCommand[Create]},
	KeyDelete:                  {"delete_stream", newCommand[Delete]},
	KeyMetadata:                {"metadata", newCommand[Metadata]},
	KeyMetadataUpdate:          {"metadata_update", newCommand[MetadataUpdate]},
	KeyPeerProperties:          {"peer_properties", newCommand[PeerProperties]},
	KeySaslHandshake:           {"sasl_handshake", newCommand[SaslHandshake]},
	KeySaslAuthenticate:        {"sasl_authenticate", newCommand[SaslAuthenticate]},
	KeyTune:                    {"tune", newCommand[Tune]},
	KeyOpen:                    {"open", newCommand[Open]},
	KeyClose:                   {"close", newCommand[Close]},
	KeyHeartbeat:               {"heartbeat", newCommand[Heartbeat]},
	KeyRoute:                   {"route", newCommand[Route]},
	KeyPartitions:              {"partitions", newCommand[Partitions]},
	KeyConsumerUpdate:          {"consumer_update", newCommand[ConsumerUpdate]},
	KeyExchangeCommandVersions: {"exchange_command_versions", newCommand[ExchangeCommandVersions]},
	KeyStreamStats:             {"stream_stats", newCommand[StreamStats]},
	KeyCreateSuperStream:       {"create_super_stream", newCommand[CreateSuperStream]},
	KeyDeleteSuperStream:       {"delete_super_stream", newCommand[DeleteSuperStream]},
	KeyResolveOffsetSpec:       {"resolve_offset_spec", newCommand[ResolveOffsetSpec]},
}

func newCommand[T any, P interface {
	*T
	Command
}]() Command {
	return P(new(T))
}

func (k Key) isKnown() bool { return k > 0 && int(k) < len(commands) }

// String returns the name of the command, also for the key of its response.
func (k Key) String() string {
	if k &^= ResponseBit; k.isKnown() {
		return commands[k].name
	}
	return fmt.Sprintf("command %d", uint16(k))
}

func (k Key) maxVersion() uint16 {
	if k == KeyPublish || k == KeyDeliver {
		return 2
	}
	return 1
}

// Versions returns the versions of each command that this package implements.
func Versions() (all []VersionRange) {
	for k := Key(1); k.isKnown(); k++ {
		all = append(all, VersionRange{Key: k, Min: 1, Max: k.maxVersion()})
	}
	return all
}

// Code is the result of a request.
type Code uint16

const (
	OK Code = iota + 1
	StreamDoesNotExist
	SubscriptionIDExists
	SubscriptionIDDoesNotExist
	StreamExists
	StreamNotAvailable
	MechanismNotSupported
	AuthenticationFailure
	SaslError
	SaslChallenge
	AuthenticationFailureLoopback
	VHostAccessFailure
	UnknownFrame
	FrameTooLarge
	InternalError
	AccessRefused
	PreconditionFailed
	PublisherDoesNotExist
	NoOffset
	CannotChangeMechanism
	CannotChangeUser
)

// Error is a code other than OK, with a reason.
type Error struct {
	Code   Code
	Reason string
}

// Errorf returns an Error.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Reason: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return fmt.Sprintf("%s (code %d)", e.Reason, e.Code) }

// CodeOf returns OK for nil, the code of an Error, and otherwise InternalError.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	if err != nil {
		return InternalError
	}
	return OK
}

// Command is a pointer to one of this package's frame types.
type Command interface {
	Key() Key
	// fields encodes or decodes everything after the version.
	fields(*codec)
}

// Frame is a frame whose fields are not decoded.
type Frame struct {
	Key     Key
	Version uint16
	Body    []byte
}

// Append appends the frame of a command. It truncates strings to 32767 bytes.
func Append(dst []byte, cmd Command) []byte {
	start := len(dst)
	c := codec{b: append(dst, make([]byte, 8)...), version: 1}
	cmd.fields(&c)
	binary.BigEndian.PutUint32(c.b[start:], uint32(len(c.b)-start-4))
	binary.BigEndian.PutUint16(c.b[start+4:], uint16(cmd.Key()))
	binary.BigEndian.PutUint16(c.b[start+6:], c.version)
	return c.b
}

// Decode returns the command of a frame, or an *Error. Byte slices in the command refer to f.Body.
func Decode(f Frame) (Command, error) {
	var cmd Command
	switch k := f.Key &^ ResponseBit; {
	case !k.isKnown():
		return nil, Errorf(UnknownFrame, "unknown frame with key %d", uint16(f.Key))
	case k == f.Key, k == KeyTune: // clients answer Tune with either key
		cmd = commands[k].make()
	case k == KeyMetadata:
		cmd = new(MetadataResponse)
	case k == KeyCredit:
		cmd = new(CreditResponse)
	default:
		cmd = &Response{To: k}
	}
	if err := DecodeInto(f, cmd); err != nil {
		return nil, err
	}
	return cmd, nil
}

// DecodeInto decodes a frame of a known type into cmd, and reuses the arrays of cmd.
func DecodeInto(f Frame, cmd Command) error {
	if f.Version == 0 || f.Version > f.Key.maxVersion() {
		return Errorf(UnknownFrame, "%s has no version %d", f.Key, f.Version)
	}
	c := codec{b: f.Body, version: f.Version, decoding: true}
	cmd.fields(&c)
	// Surplus bytes in a Publish would be messages that are neither stored nor refused.
	if c.failed || len(c.b) > 0 && f.Key == KeyPublish {
		return Errorf(UnknownFrame, "malformed %s frame", f.Key)
	}
	return nil
}
