package pipe

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

var errNacked = errors.New("the broker did not accept the message: a queue is full or unavailable")

// ledger tracks the outcome of each published message, by its line.
type ledger struct {
	unconfirmed      []publication // in the order of publishing
	unconfirmedBytes int
	failed           []publication // without content
	published        int64
	lastLine         int64 // of the last message that was sent
}

type publication struct {
	seq     uint64
	line    int64
	content mq.Content
	err     error // why it has failed
}

func (l *ledger) isSettled() bool  { return len(l.unconfirmed) == 0 }
func (l *ledger) hasFailure() bool { return len(l.failed) > 0 }

func (l *ledger) hasRoom() bool {
	return len(l.unconfirmed) < unconfirmedMax && l.unconfirmedBytes < unconfirmedBytesMax
}

func (l *ledger) add(seq uint64, line int64, c mq.Content) {
	l.unconfirmed = append(l.unconfirmed, publication{seq: seq, line: line, content: c})
	l.unconfirmedBytes, l.lastLine = l.unconfirmedBytes+len(c), line
}

func (l *ledger) apply(c client.Confirm) {
	if c.Outcome == mq.Unroutable {
		l.markReturned(c.Returned)
		return
	}
	start, found := slices.BinarySearchFunc(l.unconfirmed, c.Seq, func(p publication, seq uint64) int { return cmp.Compare(p.seq, seq) })
	end := start
	if found {
		end++
	}
	if c.Multiple {
		start = 0
	}
	var err error
	if c.Outcome.Nacked() {
		err = errNacked
	}
	l.settle(start, end, err)
}

// refuseLast fails the last message, which must be unconfirmed.
func (l *ledger) refuseLast(err error) { l.settle(len(l.unconfirmed)-1, len(l.unconfirmed), err) }

// settle removes unconfirmed[start:end]. They have failed if err is set, or if they were returned.
func (l *ledger) settle(start, end int, err error) {
	for _, p := range l.unconfirmed[start:end] {
		l.unconfirmedBytes -= len(p.content)
		if err := cmp.Or(p.err, err); err != nil {
			l.failed = append(l.failed, publication{line: p.line, err: err})
		} else {
			l.published++
		}
	}
	l.unconfirmed = slices.Delete(l.unconfirmed, start, end)
}

// markReturned finds the publication of a returned message. A return has no sequence number, and confirms of
// other messages may pass it, so only its content identifies it. Of equal messages, the first is chosen.
func (l *ledger) markReturned(returned mq.Content) {
	best, bestScore := -1, -1
	for i, p := range l.unconfirmed {
		if p.err != nil {
			continue
		}
		if score := likeness(p.content, returned); score > bestScore {
			if best, bestScore = i, score; score == likenessMax {
				break
			}
		}
	}
	if best < 0 {
		return
	}
	exchange, key := returned.Exchange(), returned.RoutingKey()
	if len(exchange) == 0 {
		l.unconfirmed[best].err = fmt.Errorf("there is no queue %q; --declare creates one", key)
	} else {
		l.unconfirmed[best].err = fmt.Errorf("the exchange %q routes the message with the key %q to no queue", exchange, key)
	}
}

const likenessMax = 3

// likeness ranks a published message as the origin of a returned one. The broker may have removed the header
// BCC, and added headers and a timestamp.
func likeness(sent, returned mq.Content) int {
	switch {
	case bytes.Equal(sent, returned):
		return likenessMax
	case !bytes.Equal(sent.Exchange(), returned.Exchange()), !bytes.Equal(sent.RoutingKey(), returned.RoutingKey()), !bytes.Equal(sent.Body(), returned.Body()):
		return 0
	}
	for _, f := range format.Headers(sent) {
		if f.Key != "BCC" && !bytes.Contains(format.Properties091(returned), fieldtable.Append(nil, mq.Table{f})[4:]) {
			return 1
		}
	}
	return 2
}

// report returns nil if every message was published and stop is nil. Otherwise it returns the first failure,
// with what a user needs to publish the rest.
func (l *ledger) report(stop error) error {
	slices.SortFunc(l.failed, func(a, b publication) int { return cmp.Compare(a.line, b.line) })
	err := stop
	if l.hasFailure() {
		err = atLine(l.failed[0].line, l.failed[0].err)
	}
	switch {
	case err == nil:
		return nil
	case l.lastLine == 0 && !l.isSettled():
		return fmt.Errorf("%w; the message may or may not have been published", err)
	case l.lastLine == 0 && l.hasFailure():
		return err
	case l.lastLine == 0:
		return fmt.Errorf("%w; published %s", err, countMessages(l.published))
	}
	text := fmt.Sprintf("published %s from %s", countMessages(l.published), formatRanges([][2]int64{{1, l.lastLine}}))
	if l.hasFailure() {
		text += "; failed: " + formatLines(l.failed)
	}
	if !l.isSettled() {
		text += "; may or may not have been published: " + formatLines(l.unconfirmed)
	}
	return fmt.Errorf("%w\n%s; sent no later line", err, text)
}

func atLine(line int64, err error) error {
	if line == 0 {
		return err
	}
	return fmt.Errorf("line %d: %w", line, err)
}

// formatLines returns a text such as "lines 3, 5-9".
func formatLines(sorted []publication) string {
	var ranges [][2]int64
	for _, p := range sorted {
		if last := len(ranges) - 1; last >= 0 && ranges[last][1] == p.line-1 {
			ranges[last][1] = p.line
		} else {
			ranges = append(ranges, [2]int64{p.line, p.line})
		}
	}
	return formatRanges(ranges)
}

func formatRanges(ranges [][2]int64) string {
	if len(ranges) == 1 && ranges[0][0] == ranges[0][1] {
		return fmt.Sprint("line ", ranges[0][0])
	}
	parts := make([]string, len(ranges))
	for i, r := range ranges {
		if parts[i] = strconv.FormatInt(r[0], 10); r[1] > r[0] {
			parts[i] += "-" + strconv.FormatInt(r[1], 10)
		}
	}
	return "lines " + strings.Join(parts, ", ")
}
