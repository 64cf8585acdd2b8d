package frontend

import "io"

// HeaderBytes is the size of the header by which a client selects one of the protocols of a port.
const HeaderBytes = 8

// Alternative is a protocol that shares its ports with another.
type Alternative interface {
	Protocol
	// Recognizes reports whether a client's first bytes select the protocol.
	Recognizes(header [HeaderBytes]byte) bool
}

// ChooseByHeader returns a protocol that serves a connection with alternative if that recognizes its first
// bytes, and otherwise with fallback. The chosen protocol reads those bytes again.
func ChooseByHeader(fallback Protocol, alternative Alternative) Protocol {
	return headerChoice{fallback, alternative}
}

type headerChoice struct {
	Protocol
	alternative Alternative
}

// Serve implements Protocol.
func (h headerChoice) Serve(c *Conn) {
	var header [HeaderBytes]byte
	if _, err := io.ReadFull(c, header[:]); err != nil {
		c.LogHandshakeFailure(err)
		return
	}
	chosen := h.Protocol
	if h.alternative.Recognizes(header) {
		chosen, c.counters = h.alternative, &c.server.alternativeCounters
	}
	c.in.unread, c.protocol = header[:], chosen.Name()
	chosen.Serve(c)
}
