package api

import "warren/mq/format"

// Tally is a request to count all messages of a queue by the text of a header.
type Tally struct {
	By     string // the header's name
	Values int    // how many of its values to list
	// Search and Header select messages as in Browse.
	Search string
	Header format.HeaderMatch
}

// Tallied is the response to a Tally.
type Tallied struct {
	// Items are the values with the most messages, in that order. The value "" has the messages without the header.
	Items []ValueCounts `json:"items"`
	// Others has the messages of all other values.
	Others  MessageCounts `json:"others"`
	QueueID string        `json:"queue_id"`
}

// MessageCounts are numbers of messages, under the names that they have for a queue.
type MessageCounts struct {
	Messages  uint64 `json:"messages"` // ready and unacknowledged
	Ready     uint64 `json:"messages_ready"`
	Unacked   uint64 `json:"messages_unacknowledged"`
	Scheduled uint64 `json:"messages_scheduled"`
}

// ValueCounts are the numbers of messages whose header has one value.
type ValueCounts struct {
	Value string `json:"value"`
	MessageCounts
}
