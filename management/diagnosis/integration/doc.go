// Package integration tests package diagnosis on the node of package managementtest.
package integration
