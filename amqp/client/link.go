package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"

	"warren/amqp/wire"
	"warren/mq"
)

var errNoLinkExtension = errors.New("the peer is not a Warren cluster")

// ErrOldWarren is the error of a link's connection to a Warren cluster that lacks part of the extension.
var ErrOldWarren = errors.New("the peer is a Warren cluster whose version or feature level is too old for a link")

// A run number identifies one call of Deduplicate. Its high bits, from serialShift, hold Config.Serial. Its
// low bits count the connection's calls.
const serialShift = 32

// Extended reports whether the server has Warren's extension for links (ADR 0049).
func (c *Conn) Extended() bool { return c.hasLinkExtension }

// initialRunNumber returns a connection's first run number. A cluster that was restored from a backup repeats
// its epoch and Config.Serial values, so the low bits are random to avoid reusing a run number.
func initialRunNumber(serial uint64) uint64 {
	if serial == 0 {
		return 0
	}
	return serial<<serialShift + rand.Uint64N(1<<(serialShift-1))
}

// isOldWarren recognises a Warren cluster by its version, and its age by the lack of the newest capability. A cluster
// that has that one has all the others.
func isOldWarren(server mq.Table) bool {
	_, isWarren := server.Get("warren_version")
	return isWarren && !hasCapability(server, wire.EncodingCapability)
}

func hasCapability(server mq.Table, name string) bool {
	value, _ := server.Get("capabilities")
	capabilities, _ := value.(mq.Table)
	value, _ = capabilities.Get(name)
	has, _ := value.(bool)
	return has
}

// RequestIdentities makes the server set Delivery.Identity. It must precede Consume.
func (ch *Channel) RequestIdentities(ctx context.Context) error {
	if !ch.conn.hasLinkExtension {
		return errNoLinkExtension
	}
	return callDiscardResponse[*wire.LinkIdentifyOk](ctx, ch, &wire.LinkIdentify{})
}

// Window hashes a list of names to the id of a deduplication window, which is a namespace for keys.
func Window(names ...string) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", names))
	return binary.BigEndian.Uint64(sum[:])
}

// Deduplicate makes each queue accept at most one message for each Publishing.Key within the given window,
// which is private to the logged-in user. keys is how long a queue remembers a key: until this channel
// publishes a Publishing.Number that is higher by keys. The queue also retains the keys of earlier channels.
//
// Once a queue has a message from this channel, it rejects messages from older channels. Channels are ordered
// by epoch, then by Config.Serial, then by the order of their calls.
func (ch *Channel) Deduplicate(ctx context.Context, window, epoch uint64, keys uint32) error {
	if !ch.conn.hasLinkExtension {
		return errNoLinkExtension
	}
	return callDiscardResponse[*wire.LinkDeduplicateOk](ctx, ch, &wire.LinkDeduplicate{Window: window, Epoch: epoch, Run: ch.conn.lastRunNumber.Add(1), Keys: keys})
}

func (p *Publishing) needsLinkMark() bool { return p.Key != [16]byte{} || p.Queue != "" }

// checkLinkMark returns an error for a Key or a Queue that the connection cannot send.
func (c *Conn) checkLinkMark(p *Publishing) error {
	switch {
	case !p.needsLinkMark():
		return nil
	case !c.hasLinkExtension:
		return errNoLinkExtension
	}
	return checkNames(nil, p.Queue)
}

// appendLinkMark appends the frame that precedes the basic.publish of a message with a Key or a Queue.
func (p *Publishing) appendLinkMark(dst []byte, channel uint16, seq uint64) []byte {
	if !p.needsLinkMark() {
		return dst
	}
	return wire.AppendMark(dst, channel, wire.LinkMark{Key: p.Key, Number: cmp.Or(p.Number, seq), Queue: p.Queue, Evidence: p.Evidence})
}
