// Package changes changes each argument of the argument table on three real nodes under load, while old and new pika
// workers restart in turn and nodes are killed.
package changes
