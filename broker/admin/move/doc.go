// Package move carries out what operators want done with the messages of a queue: move them
// where they came from or elsewhere, copy them, delete them. It goes through a queue step by
// step, on the node that was asked, and can be watched, slowed down and cancelled. It does
// not know how a message gets from one queue to another, once and whole: leaders do that.
package move
