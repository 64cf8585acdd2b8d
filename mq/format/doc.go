// Package format reads and annotates the properties of a stored message. The broker, management and the front
// ends pass an mq.Content, and get values or a changed copy.
//
// A message keeps the encoding of its publisher: that of AMQP 0-9-1 (package basic), which STOMP also uses, or
// that of AMQP 1.0 (package amqp10). Its exchange, routing key and body are the same for every reader. This
// package presents the properties of both encodings as an AMQP 0-9-1 consumer receives them, through
// Properties091. Some functions bypass that conversion, to be faster or to keep the bare AMQP 1.0 message.
// Only the packages below mq may call Content.Properties; internal/tidy enforces that.
//
// Properties are checked when a message is published. A function that reads a single property
// treats malformed ones as absent.
package format
