package stomp

import (
	"strings"

	"warren/frontend/stomp/wire"
)

const (
	standardTopicExchange = "amq.topic"
	tempQueuePrefix       = "/temp-queue/"
	replyQueuePrefix      = "/reply-queue/"
	// nameBytesMax bounds names, routing keys and text properties: each is a short string in AMQP 0-9-1.
	nameBytesMax = 255
)

// destinationKind is the type of a destination. Its values are spelled as in RabbitMQ's error texts.
type destinationKind string

const (
	kindQueue         destinationKind = "queue"    // a queue that STOMP declares
	kindExistingQueue destinationKind = "amqqueue" // a queue that must exist
	kindTopic         destinationKind = "topic"
	kindExchange      destinationKind = "exchange"
	kindTempQueue     destinationKind = "temp_queue" // only valid in reply-to
)

// destination is a parsed destination header. For a queue, exchange is empty and key is its name.
type destination struct {
	kind          destinationKind
	exchange, key string
}

// destinationOf returns the destination of a SEND or a SUBSCRIBE.
func (c *Config) destinationOf(f *wire.Frame) (destination, error) {
	text, ok := f.Lookup("destination")
	if !ok {
		return destination{}, rejection("Missing destination", "%q must include a 'destination' header\n", f.Command)
	}
	d, err := c.parseDestination(text)
	switch {
	case err != nil:
		return d, err
	case d.kind == kindTempQueue:
		return d, rejection("Invalid destination", "'%s' is not a valid destination for '%s'\n", text, f.Command)
	case len(d.exchange) > nameBytesMax || len(d.key) > nameBytesMax:
		return d, rejection("Invalid destination", "A name or routing key must not be longer than %d bytes\n", nameBytesMax)
	}
	if d.exchange == standardTopicExchange { // RabbitMQ also redirects /exchange/amq.topic
		d.exchange = c.TopicExchange
	}
	return d, nil
}

func (c *Config) parseDestination(text string) (destination, error) {
	if text == "" {
		return destination{}, rejection("Invalid destination", "Destination cannot be blank")
	}
	if !strings.Contains(text, "/") {
		return destination{kind: kindQueue, key: unescapeSlashes(text)}, nil
	}
	if name, ok := strings.CutPrefix(text, replyQueuePrefix); ok && name != "" { // may contain slashes
		return destination{kind: kindExistingQueue, key: unescapeSlashes(name)}, nil
	}
	for _, p := range [...]struct {
		prefix string
		kind   destinationKind
	}{{"/queue", kindQueue}, {"/topic", kindTopic}, {"/exchange", kindExchange}, {"/amq/queue", kindExistingQueue}, {"/temp-queue", kindTempQueue}} {
		if path, ok := strings.CutPrefix(text, p.prefix); ok && (path == "" || path[0] == '/') {
			return c.parsePath(p.kind, path)
		}
	}
	return destination{}, rejection("Unknown destination", "'%s' is not a valid destination.\n"+
		"Valid destination types are: /temp-queue, /exchange, /topic, /queue, /amq/queue, /reply-queue/.\n", text)
}

// parsePath parses the part of a destination that follows the prefix of its kind.
func (c *Config) parsePath(kind destinationKind, path string) (destination, error) {
	d := destination{kind: kind, key: strings.TrimPrefix(path, "/")}
	hasName := d.key != ""
	switch kind {
	case kindExchange:
		d.exchange, d.key, _ = strings.Cut(d.key, "/")
		hasName = d.exchange != ""
	case kindTopic:
		d.exchange = standardTopicExchange
	}
	if !hasName || strings.Contains(d.key, "/") && (kind != kindTopic || !c.TopicSlashes) {
		return d, rejection("Invalid destination", "'%s' is not a valid %s destination\n", path, kind)
	}
	d.exchange, d.key = unescapeSlashes(d.exchange), unescapeSlashes(d.key)
	return d, nil
}

// unescapeSlashes decodes the only escape sequence that RabbitMQ decodes.
func unescapeSlashes(s string) string { return strings.ReplaceAll(s, "%2F", "/") }

// formatDestination returns the destination header of a message that was published to an exchange with a key.
func (c *Config) formatDestination(exchange, key []byte) string {
	text := make([]byte, 0, 128)
	switch {
	case len(exchange) == 0:
		return string(appendSegment(append(text, "/queue"...), key, false))
	case string(exchange) == standardTopicExchange:
		return string(appendSegment(append(text, "/topic"...), key, c.TopicSlashes))
	}
	text = appendSegment(append(text, "/exchange"...), exchange, false)
	if len(key) > 0 {
		text = appendSegment(text, key, false)
	}
	return string(text)
}

// appendSegment appends a slash and a percent-encoded name.
func appendSegment(dst, name []byte, keepSlashes bool) []byte {
	const hex = "0123456789ABCDEF"
	dst = append(dst, '/')
	for _, b := range name {
		if b < ' ' || b > 127 || b == '%' || b == '/' && !keepSlashes {
			dst = append(dst, '%', hex[b>>4], hex[b&15])
		} else {
			dst = append(dst, b)
		}
	}
	return dst
}

// formatReplyTo converts the property reply_to into a destination. AMQP clients put a queue name there.
func formatReplyTo(replyTo string) string {
	for _, prefix := range [...]string{"/exchange", "/topic", "/queue", "/amq/queue", replyQueuePrefix} {
		if strings.HasPrefix(replyTo, prefix) {
			return replyTo
		}
	}
	return replyQueuePrefix + replyTo
}
