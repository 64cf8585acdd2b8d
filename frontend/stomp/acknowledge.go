package stomp

import (
	"strconv"
	"strings"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
)

const idSeparator = "@@"

// messageID is the value of the headers message-id and ack: CONSUMER_TAG@@SESSION@@DELIVERY_TAG.
type messageID struct {
	text        string
	consumerTag string
	tag         uint64
}

func formatMessageID(consumerTag, sessionID string, tag uint64) string {
	return consumerTag + idSeparator + sessionID + idSeparator + strconv.FormatUint(tag, 10)
}

// parseMessageID parses the id of a message. It rejects an id from another session, because after a reconnect
// its delivery tag would refer to a different message.
func parseMessageID(text, sessionID string) (messageID, bool) {
	i := strings.LastIndex(text, idSeparator)
	if i < 0 {
		return messageID{}, false
	}
	tag, err := strconv.ParseUint(text[i+len(idSeparator):], 10, 64)
	rest, sameSession := strings.CutSuffix(text[:i], sessionID)
	consumerTag, hasSeparator := strings.CutSuffix(rest, idSeparator)
	return messageID{text, consumerTag, tag}, err == nil && sameSession && hasSeparator
}

// handleAck handles ACK and NACK.
func (c *connection) handleAck(f *wire.Frame, r receipt) error {
	header := "message-id"
	if c.out.version == wire.V12 {
		header = "id"
	}
	text, ok := f.Lookup(header)
	if !ok {
		return rejection("Missing header", "%q must include the %q header\n", f.Command, header)
	}
	id, ok := parseMessageID(text, c.sessionID)
	if !ok {
		return rejection("Invalid header", "%q must include a valid %q header\n", f.Command, header)
	}
	verdict, values := mq.Ack, headerValues{frame: f}
	if f.Command == "NACK" {
		if verdict = mq.Discard; values.boolean("requeue", !c.config.NackDiscards) {
			verdict = mq.Requeue
		}
	}
	if values.err != nil {
		return values.err
	}
	tx, err := c.transactions.find(f)
	if err != nil {
		return err
	}
	if err := c.out.checkUnacked(id); err != nil {
		return err
	}
	if tx != nil {
		err = c.stageSettlement(tx, stagedSettlement{verdict, verdict.Removes() && c.out.isAtomic(id.tag), id.tag})
	} else {
		err = c.settle(verdict, id.tag, r.requested)
	}
	if err == nil {
		c.out.sendReceipt(r)
	}
	return err
}

// settle passes an acknowledgement to the broker. With awaitCommit, the next response waits until it is
// committed.
func (c *connection) settle(verdict mq.Verdict, tag uint64, awaitCommit bool) error {
	held, late := c.out.takeUnacked(c.heldScratch[:0], tag)
	frontend.SettleLate(c.conn.Context(), c.session, verdict, late)
	s := mq.Settlement{Verdict: verdict, Held: held}
	if len(s.Held) == 0 {
		return nil
	}
	if cap(s.Held) <= scratchCapMax {
		c.heldScratch = s.Held
	}
	if awaitCommit {
		s.Confirm, s.Tag = c.out, c.out.expectConfirm(settlement)
	}
	c.channel.CountSettled(verdict, len(s.Held))
	return c.session.Settle(c.conn.Context(), s)
}
