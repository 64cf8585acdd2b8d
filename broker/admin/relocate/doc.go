// Package relocate takes queues from one group to another while clients use them: it copies the
// messages, and in the moment in which nothing changes any more has the metadata say where the
// queue is. It works on the node that leads the group that a queue leaves. It does not know how a
// group keeps a queue, who its clients are, or which queue should go where.
package relocate
