package api

// Refusal is something that a node has not let somebody do, and why. The reason is for
// administrators: who was refused hears less.
type Refusal struct {
	TimeMs  int64  `json:"timestamp"` // of the last time
	Times   int    `json:"times"`
	Node    string `json:"node"`
	User    string `json:"user"`
	Address string `json:"address"`
	Via     string `json:"via"`    // amqp, stomp, stream, http or ctl
	Action  string `json:"action"` // login, request, or as queue.declare
	VHost   string `json:"vhost"`
	Name    string `json:"name"` // of a queue or an exchange, or a request
	Reason  string `json:"reason"`
}
