// Package envelope is the load suite. A seed draws a Load in which two or three dimensions are large. The suite runs it
// on real nodes with little memory, and checks that no message is lost, no node exceeds its memory, other clients are
// served, and all work ends. It reads /proc, so only the generator and the ledger are built outside Linux.
package envelope
