package amqp10

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// propertyNames are the fields of the properties section, as RabbitMQ's shovels spell them.
var propertyNames = [FieldCount]string{
	"message_id", "user_id", "to", "subject", "reply_to", "correlation_id", "content_type", "content_encoding",
	"absolute_expiry_time", "creation_time", "group_id", "group_sequence", "reply_to_group_id",
}

// Overrides are values that replace those of a forwarded message. A section without overrides keeps its bytes. The
// values have the types of mq.Table, and each key may be set once.
type Overrides struct {
	properties                         map[int][]byte // encoded, by field
	applicationProperties, annotations []byte         // alternating keys and values
}

// SetProperty overrides a field of the properties section, such as content_type.
func (o *Overrides) SetProperty(name string, value any) error {
	field := slices.Index(propertyNames[:], name)
	if field < 0 {
		return fmt.Errorf("is not a property; use %s", strings.Join(propertyNames[:], ", "))
	}
	encoded, err := encodeProperty(field, value)
	if err != nil {
		return err
	}
	if o.properties == nil {
		o.properties = map[int][]byte{}
	}
	o.properties[field] = encoded
	return nil
}

func encodeProperty(field int, value any) ([]byte, error) {
	number, isNumber := value.(int64)
	code := byte(codec.String)
	switch field {
	case FieldAbsoluteExpiryTime, FieldCreationTime:
		if !isNumber {
			return nil, errors.New("must be a number of milliseconds since 1970")
		}
		return codec.AppendTimestamp(nil, number), nil
	case FieldGroupSequence:
		if !isNumber || number < 0 || number > math.MaxUint32 {
			return nil, errors.New("must be a whole number from 0 to 4294967295")
		}
		return codec.AppendUint(nil, uint32(number)), nil
	case FieldUserID:
		code = codec.Binary
	case FieldContentType, FieldContentEncoding:
		code = codec.Symbol
	}
	text, isText := value.(string)
	if !isText {
		return nil, errors.New("must be a string")
	}
	return codec.AppendBytes(nil, code, text), nil
}

// SetApplicationProperty overrides an application property.
func (o *Overrides) SetApplicationProperty(key string, value any) error {
	switch value.(type) {
	case mq.Table, []any:
		return errors.New("must be a string, a number or a boolean")
	}
	o.applicationProperties = appendValue(codec.AppendString(o.applicationProperties, key), value)
	return nil
}

// SetAnnotation overrides a message annotation.
func (o *Overrides) SetAnnotation(key string, value any) error {
	if !strings.HasPrefix(key, "x-") {
		return errors.New("must begin with x-, because AMQP reserves all other names")
	}
	o.annotations = AppendAnnotation(o.annotations, key, value)
	return nil
}

func (o *Overrides) apply(h *Head) {
	if o.annotations != nil {
		h.annotations = appendMerged(nil, h.annotations, o.annotations)
	}
	if o.applicationProperties != nil {
		merged := appendMerged(nil, entriesOf(h.ApplicationProperties()), o.applicationProperties)
		h.applicationProperties = appendMapSection(nil, sectionApplication, merged)
	}
	if o.properties != nil {
		h.properties = o.mergeProperties(codec.ValueOf(h.properties))
	}
}

func (o *Overrides) mergeProperties(old codec.Value) []byte {
	var fields [FieldCount]codec.Value
	old.ReadFields(fields[:])
	for field, encoded := range o.properties {
		fields[field] = codec.ValueOf(encoded)
	}
	section, start := codec.Begin(codec.AppendDescriptor(nil, sectionProperties), codec.List)
	for _, v := range fields {
		section = codec.AppendValue(section, v)
	}
	return codec.Finish(section, start, FieldCount)
}
