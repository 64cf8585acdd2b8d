// Package trash lists, brings back and erases what has been removed: the entries of the trash, and the acknowledged
// messages of queues with keep-acknowledged. See ADR 103.
//
// The messages are in kept sets of their queues (fsm/queue/kept.go), and the definitions of deleted objects in the
// metadata (fsm/meta/trash.go). A Service joins the two. It only starts an undo or a replay: the leaders of the groups
// finish it, whatever becomes of this node.
//
// The package checks no permissions. An Entry and a Plan name all objects that the caller must authorize.
package trash
