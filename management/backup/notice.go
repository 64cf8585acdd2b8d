package backup

import (
	"slices"

	"warren/fsm/stream"
	"warren/mq"
)

// A notice is the text of a recordAborted that aborts nothing. It precedes the first message that needs a newer
// build, which is unknown when the header is written. An older build stops at it and shows the text, but still
// reads the backups that have no such message.
const (
	amqp10Notice     = "it has AMQP 1.0 messages, which this version cannot read: use a newer version of Warren"
	deadLetterNotice = "it has waiting dead letters, which this version cannot read: use a newer version of Warren"
	originNotice     = "it has messages in transit, which this version cannot read: use a newer version of Warren"
)

func isNotice(kind byte, payload []byte) bool {
	return kind == recordAborted && slices.Contains([]string{amqp10Notice, deadLetterNotice, originNotice}, string(payload))
}

// notices are those that have been written or read.
type notices []string

// add adds a notice, and reports whether it is new.
func (n *notices) add(text string) bool {
	if slices.Contains(*n, text) {
		return false
	}
	*n = append(*n, text)
	return true
}

// appendForMessage appends the notices that must precede a message.
func (n *notices) appendForMessage(dst []byte, m *mq.Stored) []byte {
	if messageNeedsAMQP10(m) {
		dst = n.appendOnce(dst, amqp10Notice)
	}
	if m.DeadLetter != nil {
		dst = n.appendOnce(dst, deadLetterNotice)
	}
	return dst
}

// appendForPart appends the notices that must precede a part of a stream.
func (n *notices) appendForPart(dst []byte, p stream.Part) []byte {
	if slices.Contains(*n, amqp10Notice) || !partNeedsAMQP10(p) {
		return dst
	}
	return n.appendOnce(dst, amqp10Notice)
}

func (n *notices) appendOnce(dst []byte, text string) []byte {
	if !n.add(text) {
		return dst
	}
	return appendRecord(dst, recordAborted, func(b []byte) []byte { return append(b, text...) })
}
