// Package arguments validates policies and the arguments of queues, exchanges and bindings,
// and converts them to the rules that a queue or an exchange follows. The queue arguments
// and policy keys are the rows of mq/queuearg.
//
// It is deterministic. It does not know messages, consumers or permissions.
package arguments
