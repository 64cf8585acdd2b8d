// Package failover measures how long publishers at other nodes wait when a queue leader is killed, frozen,
// partitioned, stopped or drained. It uses only AMQP clients and the harness. Callers supply the faults;
// those that need a virtual network are in test/faults/partition. The tests default to a small size, and
// `make bench NAME=failover` runs them at full size.
package failover
