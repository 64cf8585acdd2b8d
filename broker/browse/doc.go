// Package browse defines the queries with which operators inspect a queue's messages, their responses, and
// the destinations of moves, together with their encoding between nodes. It also reads a dead letter's origin
// from its headers.
//
// The package has no state. It does not locate messages or check permissions.
package browse
