// Package move executes operators' orders to move, copy or delete the messages of a queue. An order runs in
// steps on the node that received it, and can be monitored, rate-limited and cancelled. The queue's leader
// performs the exactly-once transfer of each message.
package move
