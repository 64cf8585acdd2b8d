// Package integration tests package events with whole nodes.
package integration
