// Package integration tests package federation with whole nodes.
package integration
