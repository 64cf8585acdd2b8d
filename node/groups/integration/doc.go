// Package integration tests package groups with whole nodes.
package integration
