// Package mq defines the types that the broker's packages share: Content, Publish, Delivery and Settlement
// for messages, Op for topology changes, Table, Error, and the ids of nodes, groups and queues. It has no
// state or locks, performs no I/O, and knows nothing of sockets or Raft.
//
// A Content is immutable once it is complete, so goroutines may share it. Its encoding and the values of
// Removal are stored in logs and snapshots, and must not change.
//
// The subpackages are codecs and tables: format for message properties, fieldtable for field tables, amqp10
// for AMQP 1.0 messages, mqtt for MQTT's topics and messages, chunk for stream files, and queuearg for queue arguments.
package mq
