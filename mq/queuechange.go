package mq

// QueueChange changes the declaration of a queue that exists. AMQP has no such method.
type QueueChange struct {
	Name    string
	Set     Table    // the arguments to add or replace
	Unset   []string // the arguments to remove
	Durable bool     // makes a transient queue durable
}

// FormerDeclaration is a declaration that a queue had before a change. Clients may still use it, until an operator
// finishes the change.
type FormerDeclaration struct {
	Durable    bool
	Args       Table
	ReplacedMs int64 // the time of the change, in Unix milliseconds
	LastUsedMs int64 // when a client last declared the queue in this way; 0 if none has since the change
}
