package api

import "encoding/json"

// Step is one routing step from an exchange, or the reason why a message is not routed.
type Step struct {
	Exchange        string          `json:"exchange"`
	Type            string          `json:"type"`
	Why             string          `json:"why"` // binding, name, alternate-exchange, no-match, no-such-alternate, been-there, delayed, destination-is-not-there
	RoutingKey      string          `json:"routing_key,omitempty"`
	Arguments       json.RawMessage `json:"arguments,omitempty"`
	Destination     string          `json:"destination,omitempty"`
	DestinationType string          `json:"destination_type,omitempty"` // queue or exchange
}

// Right reports whether a user has one permission on an exchange or queue, and the pattern that decides it.
type Right struct {
	Does    string `json:"does"` // configure, write, read, write-key or read-key
	Pattern string `json:"pattern"`
	Granted bool   `json:"granted"`
}

// Delayed is a message that waits in a delayed exchange.
type Delayed struct {
	Position     uint64 `json:"position"` // identifies the message within the exchange
	DueMs        int64  `json:"due"`      // Unix time
	RoutingKey   string `json:"routing_key"`
	PayloadBytes uint64 `json:"payload_bytes"`
}
