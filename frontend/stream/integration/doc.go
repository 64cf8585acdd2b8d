// Package integration tests package stream with whole nodes.
package integration
