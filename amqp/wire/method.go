package wire

import (
	"encoding/binary"
	"fmt"

	"warren/mq"
)

// Method is a method of AMQP 0-9-1 or of an extension. ParseMethod returns pointers (*QueueDeclare);
// AppendMethod accepts pointers and values.
type Method interface {
	// ID returns the class and method id.
	ID() (class, method uint16)
	append(dst []byte) []byte
}

type decodable interface {
	Method
	decode(*decoder)
}

// MethodID returns the ids at the start of a method frame's payload, even if the method is unknown. ok is
// false if the payload is too short.
func MethodID(payload []byte) (class, method uint16, ok bool) {
	if len(payload) < 4 {
		return 0, 0, false
	}
	return binary.BigEndian.Uint16(payload), binary.BigEndian.Uint16(payload[2:]), true
}

// MethodName returns the specification's name of a method, like "queue.declare", or its ids, like "60.200",
// if it is unknown.
func MethodName(class, method uint16) string {
	if entry, ok := methodSet[[2]uint16{class, method}]; ok {
		return entry.name
	}
	return fmt.Sprintf("%d.%d", class, method)
}

// ParseMethod decodes the payload of a method frame. Strings and tables are
// copied; only BasicPublish, BasicDeliver, BasicReturn and BasicGetOk keep
// slices of the payload.
func ParseMethod(payload []byte) (Method, error) {
	class, method, ok := MethodID(payload)
	if !ok {
		return nil, mq.Errorf(mq.SyntaxError, "method frame too short: %d octets", len(payload))
	}
	entry, ok := methodSet[[2]uint16{class, method}]
	if !ok {
		// For an unknown method, RabbitMQ drops the connection without connection.close. Use 503, which
		// RabbitMQ sends for a method that it knows but does not implement.
		return nil, mq.Errorf(mq.CommandInvalid, "unimplemented method %d.%d", class, method)
	}
	m, d := entry.new(), decoder{b: payload[4:]}
	m.decode(&d)
	if err := d.finish(entry.name); err != nil {
		return nil, err
	}
	return m, nil
}
