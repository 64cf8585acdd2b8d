// Package management tests the HTTP API, the commands, the metrics and the roles of operators on whole nodes.
package management
