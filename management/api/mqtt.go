package api

import "context"

// MQTT lists and deletes the MQTT sessions and the retained messages of the whole cluster.
type MQTT interface {
	// Sessions lists sessions by client ID. The query's filter is a prefix of the IDs.
	Sessions(ctx context.Context, q MQTTQuery) (MQTTSessionPage, error)
	// DeleteSession disconnects the session's client, and deletes its subscriptions and messages.
	DeleteSession(ctx context.Context, vhost, clientID string) error
	// Retained lists the retained messages that the caller may read, by topic. The query's filter is a topic
	// filter, and the empty one also matches the topics that begin with "$".
	Retained(ctx context.Context, caller Caller, q MQTTQuery) (RetainedPage, error)
	// DeleteRetained deletes the retained message of a topic, and reports whether there was one.
	DeleteRetained(ctx context.Context, caller Caller, vhost, topic string) (bool, error)
	// DeleteAllRetained deletes the retained messages that match a filter, and counts them. It checks no permission.
	DeleteAllRetained(ctx context.Context, vhost, filter string) (int, error)
}

// MQTTQuery selects a page of sessions or retained messages.
type MQTTQuery struct {
	VHost, Filter string
	From          string // the Next of the previous page
	Count         int    // maximum number of items
	BodyBytes     int    // maximum bytes of each payload
}

// MQTTSessionPage is a page of sessions.
type MQTTSessionPage struct {
	Items []MQTTSession `json:"items"`
	Next  string        `json:"next,omitempty"` // the first client ID of the next page
}

// MQTTSession describes the session of a client ID.
type MQTTSession struct {
	ClientID   string `json:"client_id"`
	User       string `json:"user"`
	Connected  bool   `json:"connected"`
	Node       string `json:"node"`
	Persistent bool   `json:"persistent"`
	HasWill    bool   `json:"has_will"`
	SinceMs    int64  `json:"since,omitempty"`
	ExpiresMs  int64  `json:"expires,omitempty"`
	// Queue is empty unless the session is persistent and has subscribed.
	Queue         string   `json:"queue"`
	Subscriptions []string `json:"subscriptions"`
	// SubscriptionsOmitted counts the further filters of a transient session.
	SubscriptionsOmitted int `json:"subscriptions_omitted,omitempty"`
}

// RetainedPage is a page of retained messages.
type RetainedPage struct {
	Items []RetainedMessage `json:"items"`
	Next  string            `json:"next,omitempty"` // the first topic of the next page
}

// RetainedMessage describes the retained message of a topic.
type RetainedMessage struct {
	Topic           string `json:"topic"`
	QoS             uint8  `json:"qos"`
	ExpiresMs       int64  `json:"expires,omitempty"`
	PayloadBytes    int    `json:"payload_bytes"`
	Payload         string `json:"payload"`
	PayloadEncoding string `json:"payload_encoding"`
	Truncated       bool   `json:"truncated"`
}

// MQTTStats are the MQTT statistics of one node.
type MQTTStats struct {
	Sessions uint64 // those whose clients are connected to the node
	// Retained and RetainedBytes cover the vhosts whose retained messages the node leads.
	Retained, RetainedBytes uint64
	// These concern transient sessions.
	Subscriptions, QueuedBytes uint64
	Dropped, Disconnected      uint64 // messages with QoS 0 and clients, because of slow readers
}
