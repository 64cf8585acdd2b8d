// Package resource implements RabbitMQ's HTTP API, and Warren's extensions below /api/warren. Each file has
// the routes of one kind of resource.
//
// For each request the handler finds the route, authenticates the caller through a Login, checks the route's
// access level and vhost, and runs the route. A route returns a value or an error, and writeResponse maps
// both to RabbitMQ's status codes and bodies.
//
// The handler's only state is a semaphore for concurrent requests and the set of messages that are being
// resent; it has no locks. A request belongs to one goroutine, and reads one View of the metadata.
//
// Invariants:
//   - Routes see the metadata, clients, moves and statistics filtered for their operator (see
//     applyVisibility), so a hidden object looks like a missing one. A route that uses the unfiltered View
//     checks the operator's rights itself, or through its access level.
//   - Routes for queues, exchanges and bindings make changes through an in-process client of the operator, so
//     the user's permissions apply as over AMQP.
//   - Request bodies are read within the node's memory budget.
//   - A statistic that is unknown is omitted, not reported as 0.
package resource
