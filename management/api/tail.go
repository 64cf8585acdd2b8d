package api

import "warren/fsm/meta"

// Tail is a request that polls for the messages that recently entered a queue or passed through an exchange,
// like tail -f. Exactly one of Queue and Exchange is set.
type Tail struct {
	Queue    *meta.Queue
	Exchange *meta.Exchange
	Pattern  string // routing key pattern, as in a topic binding; "" matches all
	Search   string // text to find in the routing key, properties or start of the payload
	Cursor   string // returned by the previous poll; "" opens a new tail
	Close    bool   // ends the tail after this poll
}

// Tailed is the response to a Tail request.
type Tailed struct {
	Items   []TailMessage `json:"items"`
	Cursor  string        `json:"cursor"`
	Skipped uint64        `json:"skipped"` // messages omitted since the previous poll because of the tail's limits
	Gaps    []TailGap     `json:"gaps"`
}

// TailMessage is a message that entered a queue or passed through an exchange. Its State is the result of
// routing. Its Position is 0 in the tail of an exchange.
type TailMessage struct {
	Message
	TimeMs            int64  `json:"time"`
	Node              string `json:"node"` // the queue's leader, or the node that routed the message
	PropertiesOmitted bool   `json:"properties_omitted,omitempty"`
}

// TailGap names a node whose messages may be missing from a poll.
type TailGap struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// The values of TailGap.Reason.
const (
	GapUnreachable = "unreachable"
	GapLimit       = "limit"       // the node has too many tails
	GapInterrupted = "interrupted" // tailing resumed on the node after a restart or a late poll
)
