// Package wire encodes and decodes the frames of AMQP 1.0: the performatives (part 2 of the standard), termini and
// delivery states (parts 3 and 4), and SASL (part 5). It serves both clients and servers.
//
// Fields whose type is a map or a list of symbols stay encoded, as a codec.Value. Parsing validates them. It
// takes time that is linear in the size of the frame, and allocates nothing for a transfer, a flow or a
// disposition without an error.
//
// The fields for resuming links (unsettled maps) and for locales are skipped.
package wire
