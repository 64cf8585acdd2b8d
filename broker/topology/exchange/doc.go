// Package exchange matches messages against the bindings of one exchange. It implements direct, fanout, topic
// and headers (AMQP 0-9-1 §3.1.3), RabbitMQ's types that distribute messages among bindings
// (x-consistent-hash, x-modulus-hash, x-random, x-local-random), x-jms-topic and x-federation-upstream.
//
// The package is deterministic: the caller supplies randomness. Destinations are opaque, so exchange names,
// queues, alternate exchanges, exchange-to-exchange bindings and permissions are left to the caller.
package exchange
