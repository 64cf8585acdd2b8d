package tail

import (
	"warren/broker/browse"
	"warren/broker/topology/exchange"
	"warren/mq"
)

// Limits of a Filter.
const (
	patternBytesMax = 255
	textBytesMax    = 1024
)

// Filter selects messages. An empty field selects all.
type Filter struct {
	Pattern string `json:"pattern,omitempty"` // for the routing key, as in a binding of a topic exchange
	Text    string `json:"text,omitempty"`    // in the routing key, the properties or the kept part of the body
}

// Matcher is a compiled Filter. It is immutable.
type Matcher struct {
	pattern *exchange.Pattern // nil matches every key
	text    string
}

// Compile checks the filter's limits, which bound the work per message.
func (f Filter) Compile() (Matcher, error) {
	m := Matcher{text: f.Text}
	switch {
	case len(f.Text) > textBytesMax:
		return m, mq.Errorf(mq.PreconditionFailed, "the search text is too long: use at most %d bytes", textBytesMax)
	case len(f.Pattern) > patternBytesMax || exchange.CountHashes(f.Pattern) > exchange.HashesMax:
		return m, mq.Errorf(mq.PreconditionFailed, "the routing key pattern is too complex: use at most %d bytes and %d '#' wildcards",
			patternBytesMax, exchange.HashesMax)
	case f.Pattern == "":
		return m, nil
	}
	m.pattern = exchange.NewPattern(f.Pattern)
	return m, nil
}

// Match reports whether a message passes the filter.
func (m Matcher) Match(c mq.Content) bool { return m.matchKey(c.RoutingKey()) && m.matchText(c) }

func (m Matcher) matchKey(key []byte) bool { return m.pattern == nil || m.pattern.Matches(key) }

func (m Matcher) matchText(c mq.Content) bool { return m.text == "" || browse.Match(c, m.text) }
