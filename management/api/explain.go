package api

import "encoding/json"

// Step is one step in the explanation of a message's route: a hop from an exchange to a destination, or the
// reason why routing stops at that exchange.
type Step struct {
	Exchange        string          `json:"exchange"`
	Type            string          `json:"type"`
	Why             string          `json:"why"` // binding, name, mqtt-clients, alternate-exchange, no-match, no-such-alternate, been-there, delayed, destination-is-not-there
	RoutingKey      string          `json:"routing_key,omitempty"`
	Arguments       json.RawMessage `json:"arguments,omitempty"`
	Destination     string          `json:"destination,omitempty"`
	DestinationType string          `json:"destination_type,omitempty"` // queue or exchange
}

// Right is the result of checking one of a user's permissions on an exchange or queue, with the regular
// expression that was applied.
type Right struct {
	Does    string `json:"does"` // the permission: configure, write, read, write-key or read-key
	Pattern string `json:"pattern"`
	Granted bool   `json:"granted"`
}

// Delayed describes a scheduled message of a queue or a delayed exchange.
type Delayed struct {
	Position     uint64 `json:"position"` // identifies the message within its queue or exchange
	DueMs        int64  `json:"due"`      // delivery time, in Unix ms
	RoutingKey   string `json:"routing_key"`
	PayloadBytes uint64 `json:"payload_bytes"`
	ID           string `json:"id,omitempty"`
	Schedule     string `json:"schedule,omitempty"` // set if the message recurs
}

// Forecast is what a change of policies would do to the present messages of a queue or a stream.
type Forecast struct {
	Removed   int64 `json:"removed,omitempty"`   // at once, by a length limit or a stream's retention
	Estimated bool  `json:"estimated,omitempty"` // Removed is an estimate
	// Exhausted counts the messages that have already failed more often than a new delivery limit allows.
	Exhausted int64 `json:"exhausted,omitempty"`
	// Expiring counts the remaining messages of a queue that has no consumers, and gets a new x-expires.
	Expiring int64 `json:"expiring,omitempty"`
	// Cut counts the messages that length limits have removed so far. It starts at 0 under each leader.
	Cut int64 `json:"cut,omitempty"`
}
