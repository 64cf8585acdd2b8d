package manage

import (
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

// The descriptors of a response's sections (§3.2).
const (
	sectionProperties            = 0x73
	sectionApplicationProperties = 0x74
	sectionValue                 = 0x77
)

func encodeResponse(requestID codec.Value, r response) []byte {
	b, start := codec.Begin(codec.AppendDescriptor(nil, sectionProperties), codec.List)
	b = append(b, codec.Null, codec.Null, codec.Null) // message-id, user-id, to
	b = append(codec.AppendString(b, r.status), codec.Null)
	b = codec.Finish(codec.AppendValue(b, requestID), start, 6)
	b = amqp10.AppendArguments(codec.AppendDescriptor(b, sectionApplicationProperties), mq.Table{{Key: "http:response", Value: "1.1"}})
	b = codec.AppendDescriptor(b, sectionValue)
	if r.body == nil {
		return append(b, codec.Null)
	}
	return append(b, r.body...)
}

// object builds a map whose keys are strings. The zero value is empty.
type object struct {
	entries []byte
	count   int
}

func (o *object) add(key string, encoded []byte) {
	o.entries = append(codec.AppendString(o.entries, key), encoded...)
	o.count += 2
}

func (o *object) addString(key, s string)    { o.add(key, codec.AppendString(nil, s)) }
func (o *object) addBool(key string, b bool) { o.add(key, codec.AppendBool(nil, b)) }

func (o *object) appendTo(dst []byte) []byte {
	dst, start := codec.Begin(dst, codec.Map)
	return codec.Finish(append(dst, o.entries...), start, o.count)
}

// readProperties decodes the body of a request. fields maps each allowed key to a *bool, a *string or a *mq.Table,
// which keeps its value if the key is absent or null. kind names the object in errors.
func readProperties(kind string, body codec.Value, fields map[string]any) error {
	if body.Kind() != codec.Map && !body.IsNull() {
		return badRequest("the body must be an amqp-value with a map of %s properties", kind)
	}
	for key, v := range body.Pairs() {
		field, known := fields[string(key.Data)]
		if !known || !key.IsText() {
			return badRequest("bad %s property %.100q", kind, key.Data)
		}
		if v.IsNull() {
			continue
		}
		var ok bool
		switch field := field.(type) {
		case *bool:
			*field, ok = v.IsTrue(), v.Kind() == codec.Boolean
		case *string:
			*field, ok = string(v.Data), v.IsText()
		case *mq.Table:
			*field, ok = amqp10.ToArguments(v)
		}
		if !ok {
			return badRequest("bad %s property %q: its value has the wrong type, or is too large", kind, key.Data)
		}
	}
	return nil
}
