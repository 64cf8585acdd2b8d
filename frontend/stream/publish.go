package stream

import (
	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
	"warren/mq/chunk/convert"
)

const (
	// batchEntriesMax bounds the entries of a batch, and the scratch slices that a connection keeps.
	batchEntriesMax = 4096
	// failureBytes is the size of one entry in a PublishError, the largest per-entry response.
	failureBytes = 10
)

// batch collects the entries of consecutive Publish frames that have the same publisher and arrived in one
// read. A client that sends one message per frame therefore does not cause one Append per message.
type batch struct {
	publisher uint8
	entries   []mq.StreamEntry // the entries alias the frame reader's buffer
	frame     wire.Publish     // scratch
	ids       []uint64         // scratch
}

// addPublishFrame adds the entries of a Publish frame to the batch.
func (c *connection) addPublishFrame(f wire.Frame) error {
	b := &c.batch
	if err := wire.DecodeInto(f, &b.frame); err != nil {
		return err
	}
	entryLimit := min(batchEntriesMax, c.frames.FrameBytesMax/(2*failureBytes))
	if b.frame.Publisher != b.publisher || len(b.entries)+len(b.frame.Entries) > entryLimit {
		c.appendBatch()
	}
	b.publisher, b.entries = b.frame.Publisher, append(b.entries, b.frame.Entries...)
	b.frame.Entries = resetScratch(b.frame.Entries)
	return nil
}

// resetScratch empties a scratch slice for reuse and clears its references. It returns nil if the slice is too
// large to keep.
func resetScratch[T any](s []T) []T {
	if cap(s) > 2*batchEntriesMax {
		return nil
	}
	clear(s)
	return s[:0]
}

// appendBatch passes the gathered entries to their stream.
func (c *connection) appendBatch() {
	entries := c.batch.entries
	if len(entries) == 0 {
		return
	}
	c.command, c.batch.entries = wire.KeyPublish, nil
	defer func(all []mq.StreamEntry) { c.batch.entries = resetScratch(all) }(entries)
	p := c.findPublisher(c.batch.publisher)
	if p == nil {
		c.recordError(wire.Errorf(wire.PublisherDoesNotExist, "no publisher %d", c.batch.publisher))
		c.sendPublishError("", entries, wire.PublisherDoesNotExist)
		return
	}
	for len(entries) > 0 {
		validCount, invalidErr := c.countValidEntries(entries)
		if validCount > 0 && !c.appendEntries(p, entries[:validCount]) || invalidErr == nil {
			return
		}
		// For a named publisher, the following entries are refused too. If one of them were stored, a
		// corrected entry that reuses the refused ID would be confirmed but dropped as a duplicate.
		refusedEntries := entries[validCount : validCount+1]
		if p.reference != "" {
			refusedEntries = entries[validCount:]
		}
		p.countRefused(len(refusedEntries))
		c.sendPublishError(p.streamName, refusedEntries, c.reportError(invalidErr))
		if entries = entries[validCount+len(refusedEntries):]; p.reference != "" {
			c.endPublisher(p)
		}
	}
}

// countValidEntries returns the number of entries before the first invalid one, and the error of that one.
func (c *connection) countValidEntries(entries []mq.StreamEntry) (int, error) {
	for i := range entries {
		if err := c.checkEntry(entries[i].Entry); err != nil {
			return i, wire.Errorf(wire.PreconditionFailed, "%v", err)
		}
	}
	return len(entries), nil
}

func (c *connection) checkEntry(e chunk.Entry) error {
	if e.IsBatch() {
		if _, plainBytes := e.Compression(); int64(plainBytes) > int64(c.config.BatchBytesMax) {
			return mq.Errorf(mq.PreconditionFailed, "a sub-batch of %d bytes is larger than stream.max_uncompressed_sub_entry_batch_size", plainBytes)
		}
	}
	return convert.CheckEntry(e, int(c.conn.Config.MaxMessageBytes))
}

// appendEntries appends valid entries, and reports whether the publisher can continue. It blocks during an alarm.
func (c *connection) appendEntries(p *publisher, entries []mq.StreamEntry) bool {
	ids, bytes := c.batch.ids, 0
	for i := range entries {
		ids, bytes = append(ids, entries[i].ID), bytes+len(entries[i].Entry.Data())
	}
	tag, ok := p.expectConfirm(ids)
	if c.batch.ids = resetScratch(ids); !ok {
		return false // MetadataUpdate notifies the client
	}
	c.channel.CountPublishes(len(entries), bytes, true)
	if reason := blockedReason(p.stream); reason != "" {
		defer c.conn.BeginBlockedWait(reason)()
	}
	err := p.stream.Append(p.ctx, p.reference, entries, p, tag)
	if err == nil {
		return true
	}
	if p.finishAppend(tag, false); p.ctx.Err() == nil && c.reportError(err) == wire.AccessRefused {
		c.sendPublishError(p.streamName, entries, wire.AccessRefused)
	}
	c.endPublisher(p)
	return false
}

// blockedReason returns why an Append would wait for the stream itself, or "".
func blockedReason(s mq.Stream) string {
	if blockable, ok := s.(interface{ BlockedReason() string }); ok {
		return blockable.BlockedReason()
	}
	return ""
}

// endPublisher waits for the confirms of a publisher's earlier entries. It then ends all of the connection's
// publishers and subscriptions of that stream.
func (c *connection) endPublisher(p *publisher) {
	c.awaitConfirms(p)
	c.leaveStreamOf(&p.member)
}

// sendPublishError notifies the client that some entries of the batch are not stored.
func (c *connection) sendPublishError(stream string, entries []mq.StreamEntry, code wire.Code) {
	c.recordRefusedEntries(stream, entries, code)

	m := &wire.PublishError{Publisher: c.batch.publisher, Failures: make([]wire.Failure, len(entries))}
	for i := range entries {
		m.Failures[i] = wire.Failure{ID: entries[i].ID, Code: code}
	}
	c.out.send(m)
}
