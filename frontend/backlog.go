package frontend

import "warren/internal/budget"

// BacklogBytesMin is how far every connection may read ahead, even if the node's memory for that is used up.
const BacklogBytesMin = 16 << 10

// Backlog counts the input that a connection has read behind a request or a publish that waits. Reading on lets
// acknowledgements and other channels pass. Once the backlog is full, the reader stops, and the client waits in its
// socket. One Backlog covers all channels of a connection. It is safe for concurrent use.
type Backlog struct {
	budget.Meter
	backstop *budget.Backstop
}

// Backlog returns the connection's backlog. What is left of it is released when Protocol.Serve returns.
func (c *Conn) Backlog() *Backlog { return &c.backlog }

// IsFull reports whether the reader must wait until the backlog shrinks. bytesMax is the protocol's limit while the node
// has memory to spare.
func (b *Backlog) IsFull(bytesMax int64) bool {
	if b.Account.Full() || b.backstop.Engaged() {
		bytesMax = BacklogBytesMin
	}
	return b.Bytes() >= bytesMax
}
