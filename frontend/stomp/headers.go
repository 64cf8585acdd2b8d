package stomp

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"warren/frontend/stomp/wire"
	"warren/mq"
	"warren/mq/basic"
)

// headerValues reads typed values from a frame, and keeps the first error.
type headerValues struct {
	frame *wire.Frame
	err   error
}

func (h *headerValues) reject(name, value, want string) {
	if h.err == nil {
		h.err = badValueFault(name, value, want)
	}
}

// boolean parses a boolean header. Like RabbitMQ, it also accepts Python's True and False.
func (h *headerValues) boolean(name string, fallback bool) bool {
	switch value, ok := h.frame.Lookup(name); {
	case value == "true" || value == "True":
		return true
	case value == "false" || value == "False":
		return false
	case ok:
		h.reject(name, value, "true or false")
	}
	return fallback
}

// integer parses an integer header within a range. A missing header is parsed as 0.
func (h *headerValues) integer(name string, minValue, maxValue int64) int64 {
	value := h.frame.Get(name, "0")
	n, err := strconv.ParseInt(strings.Trim(value, " "), 10, 64)
	if err != nil || n < minValue || n > maxValue {
		h.reject(name, value, "an integer from "+strconv.FormatInt(minValue, 10)+" to "+strconv.FormatInt(maxValue, 10))
	}
	return n
}

// textProperty is a text property of a message, and the header that carries it.
type textProperty struct {
	header string
	flag   basic.Property
	value  *string
}

func textProperties(p *basic.Properties) [9]textProperty {
	return [...]textProperty{
		{"content-type", basic.HasContentType, &p.ContentType},
		{"content-encoding", basic.HasContentEncoding, &p.ContentEncoding},
		{"correlation-id", basic.HasCorrelationID, &p.CorrelationID},
		{"reply-to", basic.HasReplyTo, &p.ReplyTo},
		{"expiration", basic.HasExpiration, &p.Expiration},
		{"amqp-message-id", basic.HasMessageID, &p.MessageID},
		{"type", basic.HasType, &p.Type},
		{"user-id", basic.HasUserID, &p.UserID},
		{"app-id", basic.HasAppID, &p.AppID},
	}
}

// propertiesOf converts the headers of a SEND. A header that is not a property stays a header.
// As in RabbitMQ, that includes receipt, transaction and content-length.
func propertiesOf(f *wire.Frame) (basic.Properties, error) {
	p := basic.Properties{Present: basic.HasHeaders}
	values := headerValues{frame: f}
	for _, h := range f.Headers {
		switch h.Name {
		case "destination":
		case "message-id":
			return p, rejection("Invalid header", "'message-id' is not allowed on 'SEND'.\n")
		case "persistent":
			if values.boolean(h.Name, false) {
				p.Present, p.DeliveryMode = p.Present|basic.HasDeliveryMode, 2
			}
		case "priority":
			p.Present, p.Priority = p.Present|basic.HasPriority, uint8(values.integer(h.Name, 0, math.MaxUint8))
		case "timestamp":
			p.Present, p.Timestamp = p.Present|basic.HasTimestamp, time.Unix(values.integer(h.Name, 0, math.MaxInt64), 0)
		default:
			if err := setProperty(&p, h); err != nil {
				return p, err
			}
		}
	}
	return p, values.err
}

// setProperty stores a header as a text property if it names one, and otherwise in the table of headers.
func setProperty(p *basic.Properties, h wire.Header) error {
	for _, t := range textProperties(p) {
		if t.header != h.Name {
			continue
		}
		if len(h.Value) > nameBytesMax {
			return badValueFault(h.Name, h.Value, "at most 255 bytes long")
		}
		p.Present, *t.value = p.Present|t.flag, h.Value
		return nil
	}
	if len(h.Name) > nameBytesMax {
		return rejection("Invalid header", "The name of header %.64q is longer than %d bytes\n", h.Name, nameBytesMax)
	}
	p.Headers = append(p.Headers, mq.Field{Key: h.Name, Value: h.Value})
	return nil
}

// appendProperties appends the properties and the headers of a message to the headers of its MESSAGE.
func appendProperties(dst []wire.Header, p *basic.Properties) []wire.Header {
	add := func(flag basic.Property, name, value string) {
		if p.Has(flag) {
			dst = append(dst, wire.Header{Name: name, Value: value})
		}
	}
	if p.Has(basic.HasReplyTo) {
		p.ReplyTo = formatReplyTo(p.ReplyTo)
	}
	for _, t := range textProperties(p) {
		add(t.flag, t.header, *t.value)
	}
	if p.DeliveryMode == 2 {
		add(basic.HasDeliveryMode, "persistent", "true")
	}
	add(basic.HasPriority, "priority", strconv.Itoa(int(p.Priority)))
	if p.Has(basic.HasTimestamp) {
		add(basic.HasTimestamp, "timestamp", strconv.FormatInt(p.Timestamp.Unix(), 10))
	}
	// Skip a publisher's header if a client could mistake it for one that the broker sets or validates. Some
	// clients use the last of repeated headers, and some trim names as JavaScript does.
	brokerHeaders := wire.Frame{Headers: dst}
	for _, field := range p.Headers {
		name := strings.TrimFunc(field.Key, func(r rune) bool { return r <= ' ' || unicode.IsSpace(r) || r == '\ufeff' })
		if _, isDuplicate := brokerHeaders.Lookup(name); isDuplicate || name == "user-id" || name == "ack" || name == "subscription" || name == "content-length" {
			continue
		}
		if text, ok := field.Value.(string); ok {
			add(basic.HasHeaders, field.Key, text)
		} else if n, ok := mq.Int(field.Value); ok {
			add(basic.HasHeaders, field.Key, strconv.FormatInt(n, 10))
		}
	}
	return dst
}
