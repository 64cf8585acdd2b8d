package mq

// Grant limits the deliveries to a consumer, independently of their settlement. The limit is absolute, so a
// grant may be repeated, and replaces all earlier ones.
type Grant struct {
	// Number orders the grants of a consumer. It starts at 1. A grant is ignored unless its number is the highest
	// so far.
	Number uint64
	// Limit is the total number of calls of Sink.Deliver that the consumer allows. If a grant lowers the limit,
	// deliveries that are already in transit may exceed it.
	Limit uint64
	// Drain ends the grant as soon as its limit is reached or the queue has nothing to deliver at once.
	Drain bool
	// Echo requests a GrantReport.
	Echo bool
}

// GrantReport describes the state of a consumer that has a Grant.
type GrantReport struct {
	Number    uint64 // of the latest grant
	Available uint64 // the queue's ready messages; 0 for an inactive consumer
	// Drained answers Grant.Drain. It follows the grant's last delivery.
	Drained bool
	// Echoed answers Grant.Echo.
	Echoed bool
	// SingleActive is set if the queue has a single active consumer, and Active if it is this one. Such a
	// consumer gets a report when it starts and whenever Active changes. A report may repeat the previous state.
	SingleActive, Active bool
}

// GrantSink is a Sink that receives the reports on its grants. The rules of Sink apply.
type GrantSink interface {
	Report(GrantReport)
}
