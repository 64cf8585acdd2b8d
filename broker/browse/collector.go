package browse

import (
	"cmp"
	"slices"
	"time"

	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

// Limits on one Page. The requester continues from the position where it ended.
const (
	pageTime     = 100 * time.Millisecond
	pageBytes    = 256 << 10
	scannedBytes = 16 << 20
	// messageOverhead is about what a Page needs for a message, beside its content.
	messageOverhead = 8
)

// Collector fills the Page or the Tally of a Query with the messages that a leader captures. It needs none of the leader's locks.
type Collector struct {
	Query Query // its From follows the last message that was examined
	Page  Page
	Tally Tally

	startTime           time.Time
	bytes, bytesScanned int
	scratch             []byte // the text of a header that is not a string
}

// NewCollector returns a Collector whose time begins now.
func NewCollector(q Query) *Collector { return &Collector{Query: q, startTime: time.Now()} }

// Wanted returns how many more messages the query asks for.
func (c *Collector) Wanted() uint64 { return c.Query.Count - uint64(len(c.Page.Messages)) }

// IsFull reports whether the page has reached a limit.
func (c *Collector) IsFull() bool {
	hasAll := c.Query.CountBy == "" && c.Wanted() == 0
	return hasAll || c.bytes+c.Tally.bytes >= pageBytes || c.bytesScanned >= scannedBytes || time.Since(c.startTime) >= pageTime
}

// Add examines messages of a chunk until the page is full, and releases the chunk. They have no content yet.
func (c *Collector) Add(chunk *segment.UncachedRead, messages []Message) error {
	defer chunk.Release()
	if !c.Query.Bare {
		if err := chunk.Load(); err != nil {
			return err
		}
	}

	empty := segment.Record{Body: mq.NewContent("", "", nil, 0)}
	for _, m := range messages {
		if c.Query.Bare {
			c.examine(m, empty)
		} else {
			r := chunk.Record(uint64(m.Seq))
			m.DueMs = cmp.Or(m.DueMs, queue.ScheduledTime(r.ExpiryMs))
			c.examine(m, r)
		}
		if c.IsFull() {
			break
		}
	}
	return nil
}

func (c *Collector) examine(m Message, r segment.Record) {
	content := format.HideBlindKeys(r.Body)
	c.Page.Scanned++
	c.bytesScanned += len(content)
	c.Query.From = m.Seq + 1
	if c.Query.Newest {
		c.Query.From = m.Seq - 1
	}
	if !c.Query.Header.Selects(content, &c.scratch) || !Match(content, c.Query.Search) {
		return
	}

	if c.Query.CountBy != "" {
		if m.State != Leaving {
			c.Tally.add(format.HeaderText(content, c.Query.CountBy, &c.scratch), countsOf(m.State))
		}
		return
	}

	if c.Query.Stored {
		content, m.DeadLetter = r.Body, r.Flags&queue.TrustedDeathHeaders != 0
	}
	bodyBytes := len(content.Body())
	omitted := bodyBytes - int(min(c.Query.BodyBytes, uint64(bodyBytes)))
	if !c.Query.Bare {
		m.BodyBytes = bodyBytes
	}

	// The copy keeps the rest of the chunk from staying in memory.
	m.Content = slices.Clone(content[:len(content)-omitted])
	c.Page.Messages = append(c.Page.Messages, m)
	c.bytes += len(m.Content) + messageOverhead
}
