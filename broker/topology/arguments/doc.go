// Package arguments validates policies and the arguments of queues, streams, exchanges and bindings, and
// converts them to effective settings. The queue arguments and policy keys are defined in mq/queuearg.
//
// The package is deterministic, and independent of messages, consumers and permissions.
package arguments
