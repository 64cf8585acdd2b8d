// Package api defines the values that nodes and operator tools exchange over HTTP, and their JSON form:
// statistics, connections, queues, commands and replies. The formats follow RabbitMQ's. The package does not
// produce or transport the values.
package api
