// Package integration tests package mqtt with whole nodes.
package integration
