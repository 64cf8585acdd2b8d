// Package brokertest runs clusters of real brokers in memory, without sockets or Raft. It has the fixtures that the
// packages in broker/integration share.
package brokertest
