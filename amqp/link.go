package amqp

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/format"
)

// linkState is a channel's state in the protocol extension that links use to identify and deduplicate
// messages (ADR 0049).
type linkState struct {
	lineageHash *lineageHash // nil before link.identify
	claim       mq.Claim     // the deduplication parameters that link.deduplicate has set
	mark        *mq.Mark     // the key and target queue that link.mark has set for the next publish
}

// lineageHash is a hash of Config.Lineage, which identifies the cluster and its history.
type lineageHash [16]byte

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// messageIdentity returns an id that is the same for each delivery of a message and differs between messages.
// A queue's id is never reused within one Config.Lineage, and the queue's sequence numbers only increase,
// even when it moves to another group. Only a start from restored disks repeats sequence numbers, and it
// does not repeat their stamps. For messages without a stamp, mq.Evidence handles most such cases.
func (h *lineageHash) messageIdentity(q mq.QueueID, seq mq.Seq, stamp uint32, c mq.Content) (id [16]byte) {
	sum := uint64(crc32.Checksum(c.Body(), castagnoli))
	binary.BigEndian.PutUint64(id[:], binary.BigEndian.Uint64(h[:])^uint64(q)^uint64(stamp)<<32)
	binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(h[8:])^uint64(seq)^sum<<32)
	return id
}

// isLink reports whether both peers have announced the extension.
func (c *conn) isLink() bool { return c.caps.links && c.config.Lineage != "" }

func (s *slot) handleLinkMethod(m wire.Method) error {
	if !s.conn.isLink() {
		return errUnimplemented
	}
	l := &s.ch.link
	switch m := m.(type) {
	case *wire.LinkIdentify:
		sum := sha256.Sum256([]byte(s.conn.config.Lineage))
		l.lineageHash = (*lineageHash)(sum[:])
		s.reply(&wire.LinkIdentifyOk{})
	case *wire.LinkDeduplicate:
		if m.Keys == 0 || m.Keys > mq.ClaimKeysMax {
			return mq.Errorf(mq.PreconditionFailed, "keys is %d, but must be from 1 to %d", m.Keys, mq.ClaimKeysMax)
		}
		l.claim = mq.Claim{Window: m.Window, Sender: mq.Sender{Epoch: m.Epoch, Run: m.Run}, Keys: m.Keys}
		s.reply(&wire.LinkDeduplicateOk{})
	case *wire.LinkMark:
		if m.Key != [16]byte{} && l.claim.Keys == 0 {
			return mq.Errorf(mq.PreconditionFailed, "a publish with a key must follow link.deduplicate")
		}
		l.mark = &mq.Mark{Queue: m.Queue, Claim: l.claim}
		l.mark.Claim.Key, l.mark.Claim.Number, l.mark.Claim.Evidence = m.Key, m.Number, m.Evidence
	}
	return nil
}

// takeMark returns and clears the mark of the next publish. On a link's connection the result is never nil: a
// publish without link.mark gets an empty mark.
func (s *slot) takeMark() *mq.Mark {
	mark := s.ch.link.mark
	s.ch.link.mark = nil
	if mark == nil && s.conn.isLink() {
		return &mq.Mark{}
	}
	return mark
}

// takeOffsetName moves the mq.LinkOffsetArg argument from spec.Args to spec.OffsetName.
func takeOffsetName(spec *mq.ConsumeSpec) {
	spec.OffsetName, _ = spec.Args.String(mq.LinkOffsetArg)
	spec.Args = slices.DeleteFunc(spec.Args, func(f mq.Field) bool { return f.Key == mq.LinkOffsetArg })
}

// verdictAtClose returns the verdict for the unacknowledged messages of a closing channel. For a link it is
// always Requeue, which does not count as a failed delivery, because the messages did not cause the close.
func (c *conn) verdictAtClose(code mq.Code) mq.Verdict {
	if c.isLink() {
		return mq.Requeue
	}
	return c.VerdictAtClose(code)
}

func (w *encoder) encodeDeliverForLink(it item) error {
	w.prepareForLink(&it, it.consumer.lineageHash)
	return w.encodeDeliver(&it)
}

func (w *encoder) encodeGetOkForLink(it item) error {
	w.prepareForLink(&it, it.lineageHash)
	return w.encodeGetOk(&it)
}

// prepareForLink writes the message's identity, if the link requested it. It removes the delivery counts, so
// that a link forwards the same content in each attempt.
func (w *encoder) prepareForLink(it *item, hash *lineageHash) {
	if hash != nil && it.seq != 0 { // a direct reply has no queue
		w.Buf = wire.AppendIdentity(w.Buf, it.channel, hash.messageIdentity(it.queue, it.seq, it.stamp, it.content))
	}
	if it.redelivered {
		it.content = format.WithoutCounts(it.content)
	}
}
