package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode"

	"warren/mq"
)

// Channel describes an open channel, with RabbitMQ's field names.
type Channel struct {
	Connection    string `json:"connection"` // connection name
	Node          string `json:"node"`
	Number        uint16 `json:"number"`
	User          string `json:"user"`
	VHost         string `json:"vhost"`
	Transactional bool   `json:"transactional"`
	Confirm       bool   `json:"confirm"`
	Consumers     int    `json:"consumer_count"`
	Unacked       int    `json:"messages_unacknowledged"`
	Unconfirmed   int    `json:"messages_unconfirmed"`
	Prefetch      int    `json:"prefetch_count"`
	GlobalLimit   int    `json:"global_prefetch_count"` // prefetch limit of the whole channel
	// Uncommitted and AcksUncommitted count the publishes and acknowledgements in the open transaction.
	Uncommitted     *int `json:"messages_uncommitted,omitempty"`
	AcksUncommitted *int `json:"acks_uncommitted,omitempty"`
	// Client is the connection's UserProvidedName.
	Client string `json:"client,omitempty"`
	// Messages counts since the channel was opened; local node only.
	Messages mq.MessageStats `json:"-"`
}

// Consumer describes a consumer of a queue, with RabbitMQ's field names.
type Consumer struct {
	VHost       string          `json:"vhost"`
	Queue       string          `json:"queue_name"`
	Connection  string          `json:"connection"` // connection name
	Node        string          `json:"node"`
	User        string          `json:"user"` // "" if the node omits it
	Channel     uint16          `json:"channel"`
	Tag         string          `json:"consumer_tag"`
	AckRequired bool            `json:"ack_required"`
	Prefetch    uint32          `json:"prefetch_count"`
	Active      bool            `json:"active"`
	Arguments   json.RawMessage `json:"arguments"` // encoded by the function Arguments
	Exclusive   *bool           `json:"exclusive,omitempty"`
	TimeoutMs   *uint64         `json:"consumer_timeout,omitempty"` // 0 means no timeout
	Status      string          `json:"activity_status,omitempty"`  // "up", "timed_out", or for a single active consumer "single_active" or "waiting"
	Client      string          `json:"client,omitempty"`           // the connection's UserProvidedName
	Unacked     *int            `json:"messages_unacknowledged,omitempty"`
}

// ArgumentObject returns the arguments as a map.
func (c *Consumer) ArgumentObject() map[string]any {
	out := map[string]any{}
	var triples [][3]any
	if json.Unmarshal(c.Arguments, &triples) != nil { // the node sent none
		return out
	}
	for _, a := range triples {
		if key, ok := a[0].(string); ok {
			out[key] = a[2]
		}
	}
	return out
}

// Connection describes a client connection, with RabbitMQ's field names.
type Connection struct {
	Name             string          `json:"name"`                         // "127.0.0.1:46202 -> 127.0.0.1:5672"
	UserProvidedName string          `json:"user_provided_name,omitempty"` // the client property connection_name
	User             string          `json:"user"`
	VHost            string          `json:"vhost"`
	Node             string          `json:"node"`     // name of the node that has the connection
	NodeID           string          `json:"-"`        // ID of that node
	Protocol         string          `json:"protocol"` // with its version
	State            string          `json:"state"`
	Channels         int             `json:"channels"`
	PeerHost         string          `json:"peer_host"` // the client's address
	PeerPort         int             `json:"peer_port"`
	Host             string          `json:"host"` // the node's address
	Port             int             `json:"port"`
	SSL              bool            `json:"ssl"`
	AuthMechanism    string          `json:"auth_mechanism"`
	ChannelMax       uint16          `json:"channel_max"`
	FrameMax         uint32          `json:"frame_max"`    // bytes
	Timeout          int64           `json:"timeout"`      // the heartbeat interval in seconds
	ConnectedAt      int64           `json:"connected_at"` // Unix time in ms
	RecvOct          uint64          `json:"recv_oct"`     // bytes received from the client
	SendOct          uint64          `json:"send_oct"`
	SendPend         *int            `json:"send_pend,omitempty"` // bytes queued for the socket
	ClientProperties json.RawMessage `json:"client_properties"`   // see Properties
	// OutsideAdministrator is true if an external authentication backend gave the user the administrator tag.
	OutsideAdministrator bool `json:"outside_administrator,omitempty"`
	// SessionID and ImplicitConnect describe a STOMP connection.
	SessionID       string `json:"session_id,omitempty"`
	ImplicitConnect bool   `json:"implicit_connect,omitempty"`
	// ContainerID is the name that a client of AMQP 1.0 gives itself.
	ContainerID string `json:"container_id,omitempty"`
	// ClientID identifies the session of an MQTT client.
	ClientID string `json:"client_id,omitempty"`
	// CleanStart and HasWill describe the CONNECT of an MQTT client.
	CleanStart bool `json:"clean_sess,omitempty"`
	HasWill    bool `json:"will_msg,omitempty"`
	ConnectionTLS
}

// ConnectionTLS holds the negotiated TLS parameters, under Erlang's names, and the client certificate. All
// fields are nil without TLS, and the certificate fields are nil without a certificate.
type ConnectionTLS struct {
	Protocol    *string `json:"ssl_protocol"`     // tlsv1.3
	KeyExchange *string `json:"ssl_key_exchange"` // ecdhe_rsa
	Cipher      *string `json:"ssl_cipher"`       // aes_256_gcm
	Hash        *string `json:"ssl_hash"`         // aead
	Subject     *string `json:"peer_cert_subject"`
	Issuer      *string `json:"peer_cert_issuer"`
	Validity    *string `json:"peer_cert_validity"`
	Serial      *string `json:"peer_cert_serial_number"`
}

// reasonBytesMax limits the reason sent to a client, so that it fits an AMQP short string together with the
// name of the reply code.
const reasonBytesMax = 200

// CloseReason sanitizes and truncates an operator's reason for closing a connection.
func CloseReason(rawReason string) string {
	reason := strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return -1
		}
		return c
	}, strings.ToValidUTF8(rawReason, ""))
	if reason == "" {
		return "Closed via management plugin"
	}
	return strings.ToValidUTF8(reason[:min(len(reason), reasonBytesMax)], "")
}

// ChannelName returns a channel's name in RabbitMQ's format.
func ChannelName(connection string, number uint16) string {
	return fmt.Sprintf("%s (%d)", connection, number)
}
