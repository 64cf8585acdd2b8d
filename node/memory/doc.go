// Package memory reports how much memory the process may use and how much it uses. It does not know what the
// memory is used for or how a shortage is handled.
package memory
