package api

// Refusal records a denied login or operation. Reason is meant for administrators, and is more detailed than
// the error that the client received.
type Refusal struct {
	TimeMs  int64  `json:"timestamp"` // of the latest occurrence
	Times   int    `json:"times"`
	Node    string `json:"node"`
	User    string `json:"user"`
	Address string `json:"address"`
	Via     string `json:"via"`    // amqp, amqp10, mqtt, stomp, stream, http or ctl
	Action  string `json:"action"` // login, request, view, or a method such as queue.declare
	VHost   string `json:"vhost"`
	Name    string `json:"name"` // the queue, exchange or request
	Reason  string `json:"reason"`
}
