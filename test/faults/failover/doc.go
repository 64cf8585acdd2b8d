// Package failover measures how long publishers at the other nodes wait when a node that
// leads queues is killed, hangs, is cut off, stops or is drained. It knows AMQP's client side
// and the harness. What is done to a node, and undone, it is told: test/faults/partition does what
// needs a network of its own. By themselves the tests run with little; `make failover` says
// how much.
package failover
