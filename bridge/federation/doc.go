// Package federation runs the links of federated exchanges and queues. On the wire they behave as RabbitMQ's
// do, so either end may be RabbitMQ.
//
// A policy selects upstreams for an exchange or a queue, and each pair is one link. An exchange link copies
// the local exchange's bindings to the upstream, where they route messages into a queue that the link
// consumes. A queue link consumes from the upstream queue while local consumers are waiting for messages.
package federation
