// Package port implements a node's cluster port: TCP for connections between nodes, and UDP on the same
// port number for gossip. It does not interpret what connections carry, or locate other nodes.
//
// Every connection has one Role, and starts with a Hello and a HelloResponse. With a cluster secret they
// are exchanged inside mutual TLS. Without one, a Gate decides whether the peer is admitted, and further
// data is checksummed. The handshake rejects nodes of another cluster or cluster incarnation, members
// whose build is too old for the data, and a second process with the id of a running node.
//
// A Port tracks all connections that it has accepted or dialed, and Stop closes them. Its mutexes are
// never nested, and are not held during I/O.
package port
