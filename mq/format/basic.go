package format

import "warren/mq/basic"

// This file re-exports the types and functions of package basic that callers of this package need.

// Property is one property of a message or, combined with |, a set of them.
type Property = basic.Property

// Properties are the decoded properties of a message.
type Properties = basic.Properties

// The properties of a message.
const (
	HasContentType     = basic.HasContentType
	HasContentEncoding = basic.HasContentEncoding
	HasHeaders         = basic.HasHeaders
	HasDeliveryMode    = basic.HasDeliveryMode
	HasPriority        = basic.HasPriority
	HasCorrelationID   = basic.HasCorrelationID
	HasReplyTo         = basic.HasReplyTo
	HasExpiration      = basic.HasExpiration
	HasMessageID       = basic.HasMessageID
	HasTimestamp       = basic.HasTimestamp
	HasType            = basic.HasType
	HasUserID          = basic.HasUserID
	HasAppID           = basic.HasAppID
)

// ParseProperties is basic.Parse.
func ParseProperties(b []byte) (Properties, error) { return basic.Parse(b) }

// AppendProperties is basic.Append.
func AppendProperties(dst []byte, p Properties) []byte { return basic.Append(dst, p) }

// CheckProperties is basic.Check.
func CheckProperties(b []byte) error { return basic.Check(b) }

// PeekProperties is basic.PeekPublish.
func PeekProperties(b []byte) (deliveryMode, priority uint8, expiration, headers, userID []byte, err error) {
	return basic.PeekPublish(b)
}

// PeekReplyTo returns the reply-to property of encoded properties as a slice of b, or nil.
func PeekReplyTo(b []byte) []byte { return basic.Peek(b, HasReplyTo) }

// WithReplyTo is basic.WithReplyTo.
func WithReplyTo(b []byte, replyTo string) []byte { return basic.WithReplyTo(b, replyTo) }
