package jsonline

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/internal/jsonnumber"
	"warren/internal/timetext"
	"warren/internal/typed"
	"warren/mq"
	"warren/mq/basic"
)

// PropertyNames lists the properties other than the headers.
var PropertyNames = []string{
	"content_type", "content_encoding", "delivery_mode", "priority", "correlation_id", "reply_to",
	"expiration", "message_id", "timestamp", "type", "user_id", "app_id", "cluster_id",
}

// appendProperties appends the present properties as an object, and returns the types of the headers.
func appendProperties(dst []byte, p *basic.Properties) (_, types []byte) {
	dst = append(dst, '{')
	for _, f := range p.Table() {
		switch v := f.Value.(type) {
		case string:
			dst = appendText(dst, f.Key, []byte(v))
		case mq.Table:
			dst, types = appendField(appendName(dst, f.Key), v)
		default: // the property determines the type
			dst, _ = appendField(appendName(dst, f.Key), v)
		}
	}
	if id, present := p.ClusterID(); present {
		dst = appendText(dst, "cluster_id", []byte(id))
	}
	return append(dst, '}'), types
}

func parseProperties(v, headerTypes value) (p basic.Properties, _ error) {
	if v.isNull() {
		return p, nil
	}
	members, err := v.uniqueMembers()
	if err != nil {
		return p, fmt.Errorf("properties: %w", err)
	}
	for _, f := range members {
		name := strings.TrimSuffix(f.name, base64Suffix)
		switch {
		case f.name == "headers":
			p.Present |= basic.HasHeaders
			p.Headers, err = parseHeaders(f.value, headerTypes)
		case f.value.isString():
			var text []byte
			if text, err = f.text(); err == nil {
				err = SetProperty(&p, name, string(text))
			}
		case f.name != name || f.value.startsWith('{') || f.value.startsWith('['):
			err = errors.New("must be a string")
		default:
			err = SetProperty(&p, name, string(f.value))
		}
		if err != nil {
			return p, fmt.Errorf("properties: %s: %w", f.name, err)
		}
	}
	return p, nil
}

// SetProperty sets one of PropertyNames from its text.
func SetProperty(p *basic.Properties, name, text string) (err error) {
	if !slices.Contains(PropertyNames, name) {
		return fmt.Errorf("no such property: use a header, or one of %s", strings.Join(PropertyNames, ", "))
	}
	setText := func(property basic.Property, field *string) { p.Present, *field = p.Present|property, text }
	switch name {
	case "content_type":
		setText(basic.HasContentType, &p.ContentType)
	case "content_encoding":
		setText(basic.HasContentEncoding, &p.ContentEncoding)
	case "correlation_id":
		setText(basic.HasCorrelationID, &p.CorrelationID)
	case "reply_to":
		setText(basic.HasReplyTo, &p.ReplyTo)
	case "expiration":
		if text, err = parseExpiration(text); err != nil {
			return err
		}
		setText(basic.HasExpiration, &p.Expiration)
	case "message_id":
		setText(basic.HasMessageID, &p.MessageID)
	case "type":
		setText(basic.HasType, &p.Type)
	case "user_id":
		setText(basic.HasUserID, &p.UserID)
	case "app_id":
		setText(basic.HasAppID, &p.AppID)
	case "cluster_id":
		p.SetClusterID(text)
	case "delivery_mode":
		p.Present |= basic.HasDeliveryMode
		p.DeliveryMode, err = parseInteger[uint8](text)
	case "priority":
		p.Present |= basic.HasPriority
		p.Priority, err = parseInteger[uint8](text)
	case "timestamp":
		p.Present |= basic.HasTimestamp
		p.Timestamp, err = parseTimestamp(text)
	}
	if err != nil {
		return err
	}
	return CheckShort(text)
}

func parseTimestamp(text string) (time.Time, error) {
	if seconds, err := jsonnumber.ParseInt(text); err == nil {
		return time.Unix(seconds, 0).UTC(), nil
	}
	t, err := timetext.Moment(text, time.UTC)
	if err != nil {
		return t, fmt.Errorf("must be seconds since 1970, or a time: %w", err)
	}
	return t, nil
}

// parseExpiration leaves digits as they are, so that a consumed message is published again unchanged.
func parseExpiration(text string) (string, error) {
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return text, nil
	}

	ms, err := typed.Milliseconds.Parse(text)
	return strconv.FormatInt(ms, 10), err
}
