package api

// AMQP10Protocol ends Connection.Protocol for a client of AMQP 1.0.
const AMQP10Protocol = "AMQP 1-0"

// Session describes a session of AMQP 1.0, with RabbitMQ's field names. It is also listed as the Channel whose
// number is one higher.
type Session struct {
	ChannelNumber        uint16         `json:"channel_number"`
	HandleMax            uint32         `json:"handle_max"`
	NextIncomingID       uint32         `json:"next_incoming_id"`
	IncomingWindow       uint32         `json:"incoming_window"`
	NextOutgoingID       uint32         `json:"next_outgoing_id"`
	RemoteIncomingWindow uint32         `json:"remote_incoming_window"`
	RemoteOutgoingWindow uint32         `json:"remote_outgoing_window"`
	Unsettled            int            `json:"outgoing_unsettled_deliveries"`
	IncomingLinks        []IncomingLink `json:"incoming_links"`
	OutgoingLinks        []OutgoingLink `json:"outgoing_links"`
}

// SessionLink holds the fields that all links of a Session have.
type SessionLink struct {
	Handle         uint32 `json:"handle"`
	Name           string `json:"link_name"`
	MaxMessageSize any    `json:"max_message_size"` // bytes, or "unlimited"
	DeliveryCount  uint32 `json:"delivery_count"`
	Credit         uint32 `json:"credit"`
}

// IncomingLink is a link on which the client sends.
type IncomingLink struct {
	SessionLink
	SettleMode    string `json:"snd_settle_mode"` // unsettled, settled or mixed
	TargetAddress string `json:"target_address"`  // empty if each message has its own
	Unconfirmed   int    `json:"unconfirmed_messages"`
}

// OutgoingLink is a link on which the client receives.
type OutgoingLink struct {
	SessionLink
	SourceAddress string `json:"source_address"`
	Queue         string `json:"queue_name"`
	SendSettled   bool   `json:"send_settled"`
}
