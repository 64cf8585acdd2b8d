package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"warren/internal/typed"
	"warren/management/amount"
)

const (
	// PageMax is the highest Search.Limit.
	PageMax    = 5000
	idBytesMax = 255
	// DefaultExchange is the name of the nameless exchange in events and records.
	DefaultExchange = "amq.default"
)

// Cursor is the position of a record among those of all nodes.
type Cursor struct {
	TimeMs int64  `json:"time"`
	Place  uint64 `json:"place"`
}

// Cursor returns the position of a record.
func (m *Message) Cursor() Cursor { return Cursor{m.TimeMs, m.Place} }

// Compare orders records by their time.
func (c Cursor) Compare(other Cursor) int {
	return cmp.Or(cmp.Compare(c.TimeMs, other.TimeMs), cmp.Compare(c.Place, other.Place))
}

const cursorFormat = "%d-%x"

func (c Cursor) String() string { return fmt.Sprintf(cursorFormat, c.TimeMs, c.Place) }

// Search selects messages. Without an ID, it selects the latest records of Queue or Exchange.
type Search struct {
	ID       string `json:"id"`
	VHost    string `json:"vhost"`
	Queue    string `json:"queue"`
	Exchange string `json:"exchange,omitempty"`
	Limit    int    `json:"limit,omitempty"` // of the records; see PageSize
	Before   Cursor `json:"before,omitzero"` // selects only older records, and no messages in queues
}

// ParseSearch reads the options of a command, or the parameters of a request.
func ParseSearch(id, vhost string, option func(name string) string) (s Search, err error) {
	s = Search{ID: id, VHost: vhost, Queue: option("queue"), Exchange: option("exchange")}
	switch {
	case s.ID == "" && s.Queue == "" && s.Exchange == "":
		return s, errors.New("give a message_id or correlation_id, or a queue or an exchange whose dropped messages to list")
	case s.Queue != "" && s.Exchange != "":
		return s, errors.New("give either a queue or an exchange")
	case len(s.ID) > idBytesMax:
		return s, fmt.Errorf("an ID has at most %d bytes", idBytesMax)
	}

	limit, err := amount.Parse("limit", cmp.Or(option("limit"), strconv.Itoa(MatchesMax)), typed.Count, 1, PageMax)
	if err != nil {
		return s, err
	}
	s.Limit = int(limit)

	if before := option("before"); before != "" {
		_, err = fmt.Sscanf(before, cursorFormat, &s.Before.TimeMs, &s.Before.Place)
		if err != nil || s.Before.String() != before {
			return s, fmt.Errorf("before must be the value of next in an earlier response, not '%s'", before)
		}
	}
	return s, nil
}

// PageSize returns the number of records in a result.
func (s *Search) PageSize() int {
	if s.Limit < 1 {
		return MatchesMax
	}
	return min(s.Limit, PageMax)
}

// Reaches reports whether a record is old enough for the search.
func (s *Search) Reaches(record Cursor) bool {
	return s.Before == Cursor{} || record.Compare(s.Before) < 0
}

// SelectsObject reports whether the search includes the records of a queue or an exchange. A search for an ID in a queue
// includes the exchanges, because the message may have been lost on its way to the queue.
func (s *Search) SelectsObject(x Subject) bool {
	switch {
	case s.Exchange != "":
		return x.ObjectType == "exchange" && x.Object == s.Exchange
	case s.Queue == "", x.ObjectType == "exchange" && s.ID != "":
		return true
	}
	return x.ObjectType == "queue" && x.Object == s.Queue
}

// SelectsRefused reports whether the search includes a refused message.
func (s *Search) SelectsRefused(exchange, routingKey string) bool {
	wasForQueue := exchange == "" && s.Queue != "" && routingKey == s.Queue
	return wasForQueue || s.SelectsObject(Subject{ObjectType: "exchange", Object: cmp.Or(exchange, DefaultExchange)})
}

// RecordQuery is a Search among the vhosts that an operator can access.
type RecordQuery struct {
	Search
	Accessible map[string]uint64 `json:"accessible"` // the version of each vhost; nil for all
	// Administered lists those in which the operator sees clients' errors, and therefore refused messages.
	Administered []string `json:"administered,omitempty"`
}

func (q *RecordQuery) coversVHost(vhost string, version uint64) bool {
	accessible, isListed := q.Accessible[vhost]
	return (q.VHost == "" || q.VHost == vhost) && (q.Accessible == nil || isListed && accessible == version)
}

// Covers reports whether the query includes the records of a subject.
func (q *RecordQuery) Covers(s Subject, vhostVersion uint64) bool {
	return q.coversVHost(s.VHost, vhostVersion) && q.SelectsObject(s)
}

// CoversRefused reports whether the operator may see the refused messages of a vhost.
func (q *RecordQuery) CoversRefused(vhost string, version uint64) bool {
	return q.coversVHost(vhost, version) && (q.Accessible == nil || slices.Contains(q.Administered, vhost))
}

// SeesRefused reports whether the operator may see any refused messages.
func (q *RecordQuery) SeesRefused() bool { return q.Accessible == nil || len(q.Administered) > 0 }
