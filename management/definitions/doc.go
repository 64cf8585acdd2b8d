// Package definitions reads and writes definitions files: a cluster's users, vhosts, policies, links,
// exchanges, queues and bindings, in RabbitMQ's JSON format.
//
// An import has two phases. Read validates the whole file against one View and returns a Plan; a file with
// any error changes nothing. Plan.Apply then creates the missing objects through a Cluster, in dependency
// order: users, vhosts, permissions and policies first, then exchanges, queues and bindings, then the
// changes of existing queues, and last the vhost limits and links.
//
// Invariants:
//   - An import only adds and updates. Objects and fields that the file omits are kept.
//   - An existing queue changes only with Options.UpdateQueue.
//   - Apply is not atomic, but repeating an interrupted import completes it.
//   - The policies of a vhost are consecutive in a Plan, so that they are committed together.
//   - Features that Warren lacks are skipped and reported, not treated as errors.
//
// A Plan belongs to one goroutine. The package has no shared state and no locks.
package definitions
