// Package client finds nodes and sends them HTTP requests for the CLI. A local node is found through the
// control file in its data directory. The package does not interpret commands or their results.
package client
