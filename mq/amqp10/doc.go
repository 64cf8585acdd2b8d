// Package amqp10 implements the message format of AMQP 1.0 (part 3 of the standard): it checks a published
// message, stores it as an mq.Content, and encodes any mq.Content for delivery. It converts to and from AMQP
// 0-9-1 as RabbitMQ does.
//
// A stored message keeps its bare message and its footer byte for byte. The broker changes only the header and
// the message annotations, and drops the delivery annotations.
//
// A conversion never fails: it omits what the other format cannot represent. Its time and memory are linear
// in the size of the message, regardless of the counts and sizes that the message declares.
package amqp10
