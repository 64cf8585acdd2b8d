// Package objects writes per-object metrics of queues, connections, channels and exchanges, in Prometheus's
// text format and under RabbitMQ's names. It reports only the local node's objects.
package objects
