package basic

import (
	"encoding/binary"
	"time"

	"warren/mq"
	"warren/mq/fieldtable"
)

// Property is one property of a message or, combined with |, a set of them.
type Property uint16

// The property flags, from the highest bit down in the order of the property list. Bit 0 would indicate a
// further flags word, which class basic does not use; in a stored message it marks another encoding.
const (
	HasContentType Property = 1 << (15 - iota)
	HasContentEncoding
	HasHeaders
	HasDeliveryMode
	HasPriority
	HasCorrelationID
	HasReplyTo
	HasExpiration
	HasMessageID
	HasTimestamp
	HasType
	HasUserID
	HasAppID
	hasClusterID          // reserved since 0-9-1; preserved but not displayed
	hasUnknown   Property = 0x3
)

// Properties are the decoded properties of a message. Present is the set of those that it has.
type Properties struct {
	Present Property

	ContentType, ContentEncoding       string
	Headers                            mq.Table
	DeliveryMode, Priority             uint8
	CorrelationID, ReplyTo, Expiration string
	MessageID                          string
	Timestamp                          time.Time // whole seconds
	Type, UserID, AppID, clusterID     string
}

// Has reports whether all the given properties are present.
func (p *Properties) Has(set Property) bool { return p.Present&set == set }

// SetClusterID sets the property cluster-id, which AMQP 0-9-1 reserves.
func (p *Properties) SetClusterID(id string) {
	p.Present, p.clusterID = p.Present|hasClusterID, id
}

// ClusterID returns the property cluster-id, and reports whether it is present.
func (p *Properties) ClusterID() (string, bool) { return p.clusterID, p.Has(hasClusterID) }

// Table returns the present properties under RabbitMQ's names, as the firehose and the HTTP API show them.
func (p *Properties) Table() mq.Table {
	t := mq.Table{}
	for _, x := range []struct {
		property Property
		key      string
		value    any
	}{
		{HasContentType, "content_type", p.ContentType}, {HasContentEncoding, "content_encoding", p.ContentEncoding},
		{HasHeaders, "headers", p.Headers}, {HasDeliveryMode, "delivery_mode", int32(p.DeliveryMode)},
		{HasPriority, "priority", int32(p.Priority)}, {HasCorrelationID, "correlation_id", p.CorrelationID},
		{HasReplyTo, "reply_to", p.ReplyTo}, {HasExpiration, "expiration", p.Expiration},
		{HasMessageID, "message_id", p.MessageID}, {HasTimestamp, "timestamp", p.Timestamp},
		{HasType, "type", p.Type}, {HasUserID, "user_id", p.UserID}, {HasAppID, "app_id", p.AppID},
	} {
		if p.Has(x.property) {
			t = append(t, mq.Field{Key: x.key, Value: x.value})
		}
	}
	return t
}

// Parse decodes the property flags and list, which must fill b exactly.
func Parse(b []byte) (Properties, error) {
	r := newReader(b)
	p := Properties{Present: r.unreadProperties}
	for r.unreadProperties != 0 {
		switch property, v := r.next(); {
		case v == nil:
		case property == HasHeaders:
			var fault string
			if p.Headers, fault = fieldtable.Decode(v[4:]); fault != "" {
				r.fail(fault)
			}
		case property == HasDeliveryMode:
			p.DeliveryMode = v[0]
		case property == HasPriority:
			p.Priority = v[0]
		case property == HasTimestamp:
			p.Timestamp = time.Unix(int64(binary.BigEndian.Uint64(v)), 0).UTC()
		default:
			*p.textField(property) = string(v)
		}
	}
	if err := r.finish(); err != nil {
		return Properties{}, err
	}
	return p, nil
}

// Append appends property flags and list: the present properties, in the order of the flags.
func Append(dst []byte, p Properties) []byte {
	remaining := p.Present &^ hasUnknown
	dst = binary.BigEndian.AppendUint16(dst, uint16(remaining))
	for remaining != 0 {
		switch property := remaining.takeFirst(); property {
		case HasHeaders:
			dst = fieldtable.Append(dst, p.Headers)
		case HasDeliveryMode:
			dst = append(dst, p.DeliveryMode)
		case HasPriority:
			dst = append(dst, p.Priority)
		case HasTimestamp:
			dst = binary.BigEndian.AppendUint64(dst, uint64(p.Timestamp.Unix()))
		default:
			dst = fieldtable.AppendShortString(dst, *p.textField(property))
		}
	}
	return dst
}

// textField returns the field of a property that is a short string.
func (p *Properties) textField(property Property) *string {
	switch property {
	case HasContentType:
		return &p.ContentType
	case HasContentEncoding:
		return &p.ContentEncoding
	case HasCorrelationID:
		return &p.CorrelationID
	case HasReplyTo:
		return &p.ReplyTo
	case HasExpiration:
		return &p.Expiration
	case HasMessageID:
		return &p.MessageID
	case HasType:
		return &p.Type
	case HasUserID:
		return &p.UserID
	case HasAppID:
		return &p.AppID
	}
	return &p.clusterID
}
