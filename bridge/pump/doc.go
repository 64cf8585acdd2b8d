// Package pump is the forwarding loop of links. It consumes a queue at a source, publishes each message to a
// destination, and acknowledges it at the source.
//
// One goroutine owns all state. Calls that may block run on other goroutines, at most one of each kind at a
// time. A stalled peer therefore does not delay the other peer, status reports or stopping.
package pump
