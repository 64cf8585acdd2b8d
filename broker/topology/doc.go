// Package topology authenticates users, checks their permissions, and turns the requests of clients and
// operators into metadata changes. It does not handle connections or messages. Replication is behind the
// Catalog interface, and queue leaders are behind Queues.
//
// An Editor declares, binds and deletes for one connection, with that connection's Access. An Operator makes
// administrative changes. All durable state is in the metadata; the package holds only caches of compiled
// permissions, backend decisions and password checks. Each cache has its own mutex, and they are never
// nested.
//
// Invariants:
//   - Permissions for a change are checked against a meta.Current.
//   - A successful change, even one that was already in effect, has been applied by every live node.
//   - Changes use ProposeOnce, so that a retry cannot undo a later change.
//
// Subpackage arguments validates arguments and policies, exchange matches messages against bindings, and
// permit checks publishes and work done on a user's behalf.
package topology
