// Package relocate moves queues from one group to another while clients use them. It runs on the leader of
// the source group. It copies the messages, briefly pauses the queue on all nodes, copies the rest, and then
// commits the new group to the metadata. The caller decides which durable queue moves where. An Evacuator
// moves the transient queues of a node that is drained or stopping.
package relocate
