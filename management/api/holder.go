package api

import "warren/mq"

// HolderID identifies a Holder in the cluster.
type HolderID struct {
	Incarnation mq.IncarnationID `json:"incarnation"`
	Consumer    mq.ConsumerID    `json:"consumer"`
}

// Holder is a client's consumer, or its use of basic.get on one queue.
type Holder struct {
	ID         HolderID `json:"id"`
	VHost      string   `json:"vhost"`
	Queue      string   `json:"queue"`
	Tag        string   `json:"tag"` // empty for basic.get, and for a cancelled consumer
	Connection string   `json:"connection"`
	Client     string   `json:"client"` // the name that the client gives itself
	User       string   `json:"user"`
	Node       string   `json:"node"`
	Unacked    int      `json:"unacked"`
	// Blocked means that it holds messages, and that its acknowledgements wait behind a blocked publish.
	Blocked bool `json:"blocked"`
}

// HolderQuery selects the holders with the IDs. It also selects one holder on each node for each of the Queues, and
// for each queue that has a blocked holder.
type HolderQuery struct {
	IDs    []HolderID   `json:"ids"`
	Queues []mq.QueueID `json:"queues"`
}

// Outranks reports whether h is more likely than other to hold up their queue.
func (h *Holder) Outranks(other *Holder) bool {
	switch {
	case h.Blocked != other.Blocked:
		return h.Blocked
	case h.Unacked != other.Unacked:
		return h.Unacked > other.Unacked
	}
	return h.Connection < other.Connection // so that polls agree
}
