// Package amqp10 converts between AMQP 1.0 messages, which the stream protocol carries, and mq.Content, as
// RabbitMQ converts them for streams. It implements the type system (part 1 of the standard) and the message
// format (part 3), but no performatives.
//
// A conversion never fails: it omits what the other format cannot represent. Its time and memory are linear
// in the size of the message, regardless of the counts and sizes that the message declares.
package amqp10
