// Package migration moves a running system from RabbitMQ to this cluster, or back.
//
// Each durable queue has a side: the broker where its consumers are. One link per queue carries the messages
// from the other broker to that side, so clients can move in any order. A coordinator, which is also a link,
// copies new definitions and tracks the consumers. All state is in the metadata.
//
// The source may be another Warren cluster. The code still calls it RabbitMQ.
package migration
