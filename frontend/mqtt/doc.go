// Package mqtt serves MQTT 3.1, 3.1.1 and 5.0 as a frontend.Protocol. Package mq/mqtt maps its messages to the
// broker's, and Broker keeps everything that outlives a connection.
//
// A connection has a reader, which handles packets in order, and a writer, which encodes the write queue. An
// idle connection has no goroutine for its writer, and a new one with a small stack for its reader.
//
// The reader never waits for the broker to accept a message: a message that would wait goes to the backlog, which has
// a goroutine while it is not empty. Acknowledgements and pings therefore work during a resource alarm, until the
// backlog is full or the client exceeds the Receive Maximum.
//
// Messages for the client wait in bounded sources, and enter the write queue as the window and the socket allow; see
// subscriber. Under memory pressure, those that came from a queue wait in the node's spool file; see spool.Waiter.
// A persistent session keeps no delivery state in the connection that its queue could not restore: packet ids follow
// from positions in the queue, and the queue notes what else a later connection must know.
//
// The write queue's lock guards all state that these goroutines and the broker's callbacks share.
package mqtt
