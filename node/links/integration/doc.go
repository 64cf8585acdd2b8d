// Package integration tests package links with whole nodes.
package integration
