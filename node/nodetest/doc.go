// Package nodetest runs whole nodes in the test's process, with access to their components. It has the fixtures
// that the packages in node/integration share.
package nodetest
