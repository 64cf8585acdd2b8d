// Package management serves a node's HTTP ports: health checks, Prometheus metrics, the web UI, the commands
// of `warren ctl`, backups, and the supported part of RabbitMQ's HTTP API.
//
// This package authenticates requests and limits their concurrency. Package resource implements the API
// routes, package command the CLI commands, and package role the rules for authorization.
//
// A Server reaches the node only through the services in a Source. Its own state is a few semaphores and the
// memory budget for request bodies, and it holds no lock while it serves a request. Sessions are stored in
// cookies under a key from the replicated metadata, so any node can continue them.
//
// Invariants:
//   - An internal user is authenticated against current metadata. Without a majority the response is 503.
//   - Routes, commands, imports and restores change the metadata through restrictedMetadata, which enforces
//     the configured restrictions for every caller except the local CLI.
//   - The public port serves no metrics, and none of its clients counts as local.
package management
