package rabbitmq

import (
	"math"
	"reflect"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// numberedMessages returns persistent messages whose bodies and ids are "0", "1" and so on.
func numberedMessages(count int) (msgs []amqp091.Publishing) {
	for i := range count {
		msgs = append(msgs, amqp091.Publishing{DeliveryMode: amqp091.Persistent, MessageId: strconv.Itoa(i), Body: []byte(strconv.Itoa(i))})
	}
	return msgs
}

func checkNumberedMessages(t *testing.T, deliveries []amqp091.Delivery) {
	t.Helper()
	for i, d := range deliveries {
		if string(d.Body) != strconv.Itoa(i) {
			t.Fatalf("message %d has the body %q", i, d.Body)
		}
	}
}

// messageWithAllFields returns a message with a header of every field type, and all properties but user-id.
func messageWithAllFields() amqp091.Publishing {
	at := time.Unix(1_700_000_000, 0)
	return amqp091.Publishing{
		ContentType: "text/plain", ContentEncoding: "identity", DeliveryMode: amqp091.Persistent, Priority: 3, CorrelationId: "c",
		ReplyTo: "r", Expiration: "3600000", MessageId: "m", Timestamp: at, Type: "t", AppId: "a", Body: []byte("\x00body\xff"),
		Headers: amqp091.Table{
			"void": nil, "bool": true, "int8": int8(math.MinInt8), "uint8": uint8(math.MaxUint8), "int16": int16(math.MinInt16),
			"uint16": uint16(math.MaxUint16), "int32": int32(math.MinInt32), "uint32": uint32(math.MaxUint32), "int64": int64(math.MinInt64),
			"float32": float32(1.5), "float64": math.Pi, "decimal": amqp091.Decimal{Scale: 2, Value: 314}, "string": "grüße\xff",
			"bytes": []byte{0, 255}, "time": at, "array": []any{int8(1), "two", []any{nil}}, "table": amqp091.Table{"inner": uint16(7)},
		},
	}
}

// checkAllFields compares a delivery with messageWithAllFields. It may have further headers.
func checkAllFields(t *testing.T, d amqp091.Delivery) {
	t.Helper()
	want := messageWithAllFields()
	got := amqp091.Publishing{
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationId: d.CorrelationId,
		ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, AppId: d.AppId, Body: d.Body,
		Headers: amqp091.Table{},
	}
	for key, value := range d.Headers {
		if _, sent := want.Headers[key]; sent {
			got.Headers[key] = value
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%#v\nwant\n%#v", got, want)
	}
}
