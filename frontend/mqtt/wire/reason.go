package wire

import "fmt"

// Reason is a reason code of MQTT 5.0.
type Reason uint8

// The reason codes. Some values have a different name in some packets.
const (
	Success                             Reason = 0x00
	NormalDisconnection                 Reason = 0x00
	GrantedQoS0                         Reason = 0x00
	GrantedQoS1                         Reason = 0x01
	GrantedQoS2                         Reason = 0x02
	DisconnectWithWill                  Reason = 0x04
	NoMatchingSubscribers               Reason = 0x10
	NoSubscriptionExisted               Reason = 0x11
	ContinueAuthentication              Reason = 0x18
	Reauthenticate                      Reason = 0x19
	UnspecifiedError                    Reason = 0x80
	MalformedPacket                     Reason = 0x81
	ProtocolError                       Reason = 0x82
	ImplementationSpecificError         Reason = 0x83
	UnsupportedProtocolVersion          Reason = 0x84
	ClientIdentifierNotValid            Reason = 0x85
	BadUserNameOrPassword               Reason = 0x86
	NotAuthorized                       Reason = 0x87
	ServerUnavailable                   Reason = 0x88
	ServerBusy                          Reason = 0x89
	Banned                              Reason = 0x8A
	ServerShuttingDown                  Reason = 0x8B
	BadAuthenticationMethod             Reason = 0x8C
	KeepAliveTimeout                    Reason = 0x8D
	SessionTakenOver                    Reason = 0x8E
	TopicFilterInvalid                  Reason = 0x8F
	TopicNameInvalid                    Reason = 0x90
	PacketIdentifierInUse               Reason = 0x91
	PacketIdentifierNotFound            Reason = 0x92
	ReceiveMaximumExceeded              Reason = 0x93
	TopicAliasInvalid                   Reason = 0x94
	PacketTooLarge                      Reason = 0x95
	MessageRateTooHigh                  Reason = 0x96
	QuotaExceeded                       Reason = 0x97
	AdministrativeAction                Reason = 0x98
	PayloadFormatInvalid                Reason = 0x99
	RetainNotSupported                  Reason = 0x9A
	QoSNotSupported                     Reason = 0x9B
	UseAnotherServer                    Reason = 0x9C
	ServerMoved                         Reason = 0x9D
	SharedSubscriptionsNotSupported     Reason = 0x9E
	ConnectionRateExceeded              Reason = 0x9F
	MaximumConnectTime                  Reason = 0xA0
	SubscriptionIdentifiersNotSupported Reason = 0xA1
	WildcardSubscriptionsNotSupported   Reason = 0xA2
)

// typeSet is a set of packet types.
type typeSet uint16

const (
	inWill        typeSet = 1 << typeWill
	inConnect     typeSet = 1 << TypeConnect
	inConnack     typeSet = 1 << TypeConnack
	inPublish     typeSet = 1 << TypePublish
	inPuback      typeSet = 1<<TypePuback | 1<<TypePubrec
	inPubrel      typeSet = 1<<TypePubrel | 1<<TypePubcomp
	inSubscribe   typeSet = 1 << TypeSubscribe
	inSuback      typeSet = 1 << TypeSuback
	inUnsuback    typeSet = 1 << TypeUnsuback
	inDisconnect  typeSet = 1 << TypeDisconnect
	inAuth        typeSet = 1 << TypeAuth
	inMessage             = inPublish | inWill
	inResponses           = inConnack | inPuback | inSuback | inUnsuback | inDisconnect // the packets that report a failed request
	inLastPackets         = inConnack | inDisconnect
	inAll                 = ^typeSet(0)
)

func (s typeSet) has(t Type) bool { return s&(1<<t) != 0 }

// reasons has each code's name, and the packets that may carry it.
var reasons = [...]struct {
	name    string
	packets typeSet
}{
	Success:                             {"success", inAll},
	GrantedQoS1:                         {"granted QoS 1", inSuback},
	GrantedQoS2:                         {"granted QoS 2", inSuback},
	DisconnectWithWill:                  {"disconnect with will message", inDisconnect},
	NoMatchingSubscribers:               {"no matching subscribers", inPuback},
	NoSubscriptionExisted:               {"no subscription existed", inUnsuback},
	ContinueAuthentication:              {"continue authentication", inAuth},
	Reauthenticate:                      {"re-authenticate", inAuth},
	UnspecifiedError:                    {"unspecified error", inResponses},
	MalformedPacket:                     {"malformed packet", inLastPackets},
	ProtocolError:                       {"protocol error", inLastPackets},
	ImplementationSpecificError:         {"implementation specific error", inResponses},
	UnsupportedProtocolVersion:          {"unsupported protocol version", inConnack},
	ClientIdentifierNotValid:            {"client identifier not valid", inConnack},
	BadUserNameOrPassword:               {"bad user name or password", inConnack},
	NotAuthorized:                       {"not authorized", inResponses},
	ServerUnavailable:                   {"server unavailable", inConnack},
	ServerBusy:                          {"server busy", inLastPackets},
	Banned:                              {"banned", inConnack},
	ServerShuttingDown:                  {"server shutting down", inDisconnect},
	BadAuthenticationMethod:             {"bad authentication method", inLastPackets},
	KeepAliveTimeout:                    {"keep alive timeout", inDisconnect},
	SessionTakenOver:                    {"session taken over", inDisconnect},
	TopicFilterInvalid:                  {"topic filter invalid", inSuback | inUnsuback | inDisconnect},
	TopicNameInvalid:                    {"topic name invalid", inPuback | inLastPackets},
	PacketIdentifierInUse:               {"packet identifier in use", inPuback | inSuback | inUnsuback},
	PacketIdentifierNotFound:            {"packet identifier not found", inPubrel},
	ReceiveMaximumExceeded:              {"receive maximum exceeded", inDisconnect},
	TopicAliasInvalid:                   {"topic alias invalid", inDisconnect},
	PacketTooLarge:                      {"packet too large", inLastPackets},
	MessageRateTooHigh:                  {"message rate too high", inDisconnect},
	QuotaExceeded:                       {"quota exceeded", inPuback | inSuback | inLastPackets},
	AdministrativeAction:                {"administrative action", inDisconnect},
	PayloadFormatInvalid:                {"payload format invalid", inPuback | inLastPackets},
	RetainNotSupported:                  {"retain not supported", inLastPackets},
	QoSNotSupported:                     {"QoS not supported", inLastPackets},
	UseAnotherServer:                    {"use another server", inLastPackets},
	ServerMoved:                         {"server moved", inLastPackets},
	SharedSubscriptionsNotSupported:     {"shared subscriptions not supported", inSuback | inDisconnect},
	ConnectionRateExceeded:              {"connection rate exceeded", inLastPackets},
	MaximumConnectTime:                  {"maximum connect time", inDisconnect},
	SubscriptionIdentifiersNotSupported: {"subscription identifiers not supported", inSuback | inDisconnect},
	WildcardSubscriptionsNotSupported:   {"wildcard subscriptions not supported", inSuback | inDisconnect},
}

// String returns the code's name in the specification.
func (r Reason) String() string {
	if int(r) < len(reasons) && reasons[r].name != "" {
		return reasons[r].name
	}
	return fmt.Sprintf("reason 0x%02X", uint8(r))
}

// Failed reports whether the code stands for an error.
func (r Reason) Failed() bool { return r >= UnspecifiedError }

// ValidIn reports whether a packet of type t may carry the code.
func (r Reason) ValidIn(t Type) bool { return int(r) < len(reasons) && reasons[r].packets.has(t) }

// returnCodes has the meaning of each return code in a CONNACK before 5.0.
var returnCodes = [...]Reason{Success, UnsupportedProtocolVersion, ClientIdentifierNotValid, ServerUnavailable, BadUserNameOrPassword, NotAuthorized}

// Error is a violation of the protocol, or any other failure that has a reason code.
type Error struct {
	Reason Reason
	Text   string
}

// Errorf returns a new Error.
func Errorf(r Reason, format string, args ...any) *Error {
	return &Error{Reason: r, Text: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Reason.String() + ": " + e.Text }
