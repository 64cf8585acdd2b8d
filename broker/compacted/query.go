package compacted

import (
	"cmp"
	"strings"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
)

// Limits on one page. The leader selects it while it holds its lock.
const (
	pageEntries = 1024
	pageBytes   = 256 << 10 // a page has at least one entry, whatever its size
	// examinedBytesMax bounds the keys that are examined, each of which also counts examineOverhead.
	examinedBytesMax = 1 << 20
	examineOverhead  = 256
)

// Query selects entries, in the order of their keys.
type Query struct {
	Prefix string // of the keys
	From   string // the lowest key
	Filter string // if set, a valid MQTT topic filter that the keys match
	// DueBy, if set, selects the entries that are due by then instead, the earliest first. Only Prefix applies to them.
	DueBy       int64
	Limit       int // the most entries in a page; 0 is the maximum
	WithContent bool

	exact bool // selects only the key From
}

// Page is a part of a query's result. It may be empty although more follows.
type Page struct {
	Entries []Entry
	More    bool
	Next    string // the From of the next page, if More is set
	// Count and Bytes describe the whole queue; see queue.Index.
	Count, Bytes uint64

	garbage uint64
	size    int // of Entries
}

// CallRead reads a page of a compacted queue. It needs the route ToQueueLarge.
var CallRead = remote.New(peer.KindReadKeys, (*Query).layout, (*Page).layout)

func (q *Query) layout(c *fields.Codec) {
	c.Text(&q.Prefix, &q.From, &q.Filter)
	c.Int(&q.DueBy)
	c.UpTo(pageEntries, &q.Limit)
	c.Bool(&q.WithContent, &q.exact)
}

// Select returns the first page of the query's entries, without their contents.
func (q *Query) Select(x *queue.Index) *Page {
	page := &Page{Count: uint64(x.Len()), Bytes: x.Bytes(), garbage: x.Garbage()}
	if q.DueBy != 0 {
		for e := range x.DueBy(q.DueBy) {
			if strings.HasPrefix(e.Key, q.Prefix) && !page.add(q, e) {
				break
			}
		}
		return page
	}
	examined := 0
	for from, seeks := max(q.From, q.Prefix), true; seeks; {
		seeks = false
		for e := range x.From(from) {
			if !strings.HasPrefix(e.Key, q.Prefix) || q.exact && e.Key != q.From {
				break
			}
			if examined += examineOverhead + len(e.Key); examined > examinedBytesMax {
				page.More, page.Next = true, e.Key
				break
			}
			if next, matches := seekMatch(q.Filter, e.Key); !matches {
				from, seeks = next, next != ""
				break
			}
			if !page.add(q, e) {
				break
			}
		}
	}
	return page
}

// add adds an entry. If the page is full, it records where the next one begins, and returns false.
func (p *Page) add(q *Query, e *Entry) bool {
	size := len(e.Key) + len(e.Header)
	if q.WithContent {
		size += e.ContentBytes
	}
	if n := len(p.Entries); n >= cmp.Or(q.Limit, pageEntries) || n > 0 && p.size+size > pageBytes {
		p.More, p.Next = true, e.Key
		return false
	}
	p.Entries, p.size = append(p.Entries, *e), p.size+size
	return true
}

func (p *Page) layout(c *fields.Codec) {
	c.Bool(&p.More)
	c.Text(&p.Next)
	c.Uint(&p.Count, &p.Bytes, &p.garbage)
	c.List(&p.Entries, func(e *Entry, c *fields.Codec) {
		e.Layout(c)
		c.Bytes(&e.Content)
	})
}

// seekMatch reports whether a key matches an MQTT topic filter. Every key matches the empty filter. If the key does
// not match, next is a greater key below which no later key matches, or "" if none does.
func seekMatch(filter, key string) (next string, matches bool) {
	if filter == "" {
		return "", true
	}
	if strings.HasPrefix(key, "$") && (filter[0] == '+' || filter[0] == '#') {
		return "%", false
	}
	for start := 0; ; { // key[:start] is empty or ends with a slash, and matches the levels before filter
		want, filterRest, filterContinues := strings.Cut(filter, "/")
		level, _, keyContinues := strings.Cut(key[start:], "/")
		switch end := start + len(level); {
		case want == "#":
			return "", true
		case want != "+" && want != level:
			return seekLevel(key, start, want), false
		case !keyContinues:
			if !filterContinues || filterRest == "#" {
				return "", true
			}
			return key + "\x00", false
		case !filterContinues:
			return key[:end] + afterSlash, false
		default:
			start, filter = end+1, filterRest
		}
	}
}

// afterSlash is the byte that follows '/'.
const afterSlash = "0"

// seekLevel returns the next key that may match, if the level of key at start is not want.
func seekLevel(key string, start int, want string) string {
	switch withChildren := key[:start] + want + "/"; {
	case key[start:] < want:
		return strings.TrimSuffix(withChildren, "/")
	case key < withChildren:
		return withChildren
	case start == 0:
		return ""
	}
	return key[:start-1] + afterSlash
}
