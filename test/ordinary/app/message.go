package app

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/binary"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// A message's body is the number of its job, followed by the run's random padding.
const (
	numberBytes = 4
	smallBytes  = 200
	noJob       = -1 // the number in a message that is not measured
)

func newPadding(messageBytes int) []byte {
	padding := make([]byte, cmp.Or(messageBytes, smallBytes)-numberBytes)
	rand.Read(padding)
	return padding
}

func (r *run) message(job int) amqp091.Publishing {
	number := binary.BigEndian.AppendUint32(nil, uint32(job))
	return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: append(number, r.padding...)}
}

// jobOf checks a delivery and returns its job.
func (r *run) jobOf(d amqp091.Delivery) int {
	if len(d.Body) < numberBytes || !bytes.Equal(d.Body[numberBytes:], r.padding) {
		r.recordFault("a message was corrupt")
		return noJob
	}
	_, isDeadLetter := d.Headers["x-death"] // RabbitMQ's quorum queues mark a rejected message when it comes back
	if d.Redelivered && !isDeadLetter {
		r.recordDisturbance("a message was marked as redelivered")
	}
	return int(int32(binary.BigEndian.Uint32(d.Body)))
}
