// Package envelope is the load suite. It generates a Load from a seed, with two or three large dimensions,
// and runs it on real nodes with little memory. It checks that no message is lost, no node exceeds its memory
// limit, other clients are served, and all work completes. It reads /proc, so only the generator and the
// message tracker are built outside Linux.
package envelope
