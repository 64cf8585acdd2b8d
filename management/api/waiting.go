package api

// Waiting describes the messages of one source that wait for the same queues.
type Waiting struct {
	// Source is a queue, or an exchange for StallDelayed. It is empty for StallMQTT.
	Source       string    `json:"source"`
	Kind         StallKind `json:"kind"`
	Destinations []string  `json:"destinations"` // empty if the messages are unroutable
	Messages     uint64    `json:"messages"`
	Seconds      int64     `json:"seconds"` // the longest wait
}

// WaitingList holds the waiting messages of a vhost.
type WaitingList struct {
	Items []Waiting `json:"items"`
	// Warning explains why the list is incomplete.
	Warning string `json:"warning,omitempty"`
}
