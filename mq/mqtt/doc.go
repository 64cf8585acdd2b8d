// Package mqtt defines MQTT's topics, filters, subscriptions and application messages, and maps them to routing
// keys, bindings and mq.Content as RabbitMQ does. It knows no packets or connections, and has no locks.
//
// RabbitMQ's mapping loses information: a routing key cannot tell "a.b" from "a/b", and AMQP has no QoS 2. The
// header named Header carries the remainder, and a message that loses nothing does not have it, unless a dotted
// filter could take it for one of another protocol; see WithExactTopic. The broker removes that header from the
// messages of other protocols. Its fields only refine the ordinary properties, and are ignored once those have
// changed, for example by dead-lettering with another routing key.
package mqtt
