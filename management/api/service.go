package api

// Service describes how well a node serves its own clients.
type Service struct {
	State  ServiceState  `json:"state"`
	Reason string        `json:"reason,omitempty"` // empty for ServiceFull
	Code   ReadinessCode `json:"code,omitempty"`   // of Reason; see Cause
	// Ready is whether the node should receive clients: it is in service, and no other node has a better State.
	Ready bool `json:"ready"`
}

// ServiceState is what the clients of a node experience.
type ServiceState string

// The states. Later versions may add others.
const (
	ServiceFull     ServiceState = "serving"
	ServiceBehind   ServiceState = "behind"   // a replica lags, or a group has no leader that the node knows
	ServiceBlocking ServiceState = "blocking" // publishes are not confirmed
	ServiceRefusing ServiceState = "refusing" // the node is at a limit, and accepts no further clients
	ServiceNone     ServiceState = "none"     // the node is out of service: starting, drained, cut off or passive
)

// ServiceStates returns the states, from the best to the worst.
func ServiceStates() []ServiceState {
	return []ServiceState{ServiceFull, ServiceBehind, ServiceBlocking, ServiceRefusing, ServiceNone}
}

// HealthierNodes begins the readiness error of a node that is in service, but leaves new clients to other nodes.
const HealthierNodes = "other nodes serve clients better"
