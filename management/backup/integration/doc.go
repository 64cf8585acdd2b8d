// Package integration tests package backup on the node of package managementtest.
package integration
