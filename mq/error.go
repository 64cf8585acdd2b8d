package mq

import "fmt"

// Code is a reply code of AMQP 0-9-1 (§1.1, with RabbitMQ's use of them).
type Code uint16

const (
	ContentTooLarge    Code = 311
	NoRoute            Code = 312
	NoConsumers        Code = 313
	ConnectionForced   Code = 320
	InvalidPath        Code = 402
	AccessRefused      Code = 403
	NotFound           Code = 404
	ResourceLocked     Code = 405
	PreconditionFailed Code = 406
	FrameError         Code = 501
	SyntaxError        Code = 502
	CommandInvalid     Code = 503
	ChannelError       Code = 504
	UnexpectedFrame    Code = 505
	ResourceError      Code = 506
	NotAllowed         Code = 530
	NotImplemented     Code = 540
	InternalError      Code = 541
)

var codeNames = map[Code]string{
	ContentTooLarge: "CONTENT_TOO_LARGE", NoRoute: "NO_ROUTE", NoConsumers: "NO_CONSUMERS",
	ConnectionForced: "CONNECTION_FORCED", InvalidPath: "INVALID_PATH", AccessRefused: "ACCESS_REFUSED",
	NotFound: "NOT_FOUND", ResourceLocked: "RESOURCE_LOCKED", PreconditionFailed: "PRECONDITION_FAILED",
	FrameError: "FRAME_ERROR", SyntaxError: "SYNTAX_ERROR", CommandInvalid: "COMMAND_INVALID",
	ChannelError: "CHANNEL_ERROR", UnexpectedFrame: "UNEXPECTED_FRAME", ResourceError: "RESOURCE_ERROR",
	NotAllowed: "NOT_ALLOWED", NotImplemented: "NOT_IMPLEMENTED", InternalError: "INTERNAL_ERROR",
}

// Error is an error that may be sent to a client. Front ends log any other error and report it as 541.
type Error struct {
	Code Code
	Text string // RabbitMQ's wording, without the code's name
	// ChannelOnly makes an error whose code would close the connection close only the channel. For example, a
	// declare that finds no quorum returns 541 without affecting other channels.
	ChannelOnly bool
	// Why is the detailed cause of a refusal, such as the pattern, claim or limit that applied. It is for
	// logs and operators, and is never sent to clients.
	Why string
	// Object is the exchange or queue to which access was refused. It is also for logs and operators.
	Object string
	// Undecided marks a login refusal that is not definite, because a backend that may know the user did not
	// respond.
	Undecided bool
	// Cause refines Code, for protocols that report such errors differently.
	Cause Cause
}

// Cause distinguishes errors that have the same Code. It is zero for most errors, and is not sent between nodes.
type Cause uint8

const (
	QueueLimit      Cause = iota + 1 // the vhost or the cluster has its maximum number of queues
	WrongUserID                      // the user-id of a message names another user
	LoginExpired                     // the token of a connection has expired
	KeysLost                         // other consumers are about to get the keys of the messages that a connection holds
	VHostRefused                     // the user has no access to the vhost
	OtherUser                        // a new secret belongs to another user
	ConnectionLimit                  // the node, the vhost or the user has its maximum number of connections
	InvalidProperty                  // a type of queue cannot be transient, exclusive or auto-delete
	ClientLimit                      // the maximum number of channels, consumers or stream connections is reached
)

// WithCause sets e.Cause and returns e.
func (e *Error) WithCause(c Cause) *Error {
	e.Cause = c
	return e
}

// Because sets e.Why and returns e.
func (e *Error) Because(format string, args ...any) *Error {
	e.Why = fmt.Sprintf(format, args...)
	return e
}

// About sets e.Object and returns e.
func (e *Error) About(object string) *Error {
	e.Object = object
	return e
}

// Errorf returns a new Error. Callers use RabbitMQ's text where there is one.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// LoginRefused returns RabbitMQ's error for a failed login. why is recorded for operators.
func LoginRefused(mechanism, why string) *Error {
	return Errorf(AccessRefused,
		"Login was refused using authentication mechanism %s. For details see the broker logfile.", mechanism).Because("%s", why)
}

// Error returns the reply text, such as "NOT_FOUND - no queue 'q' in vhost '/'".
func (e *Error) Error() string { return codeNames[e.Code] + " - " + e.Text }

// Hard reports whether the error closes the connection (the hard codes of
// AMQP 0-9-1 §1.1: 320, 402 and all from 501 on) rather than the channel.
func (e *Error) Hard() bool {
	if e.ChannelOnly {
		return false
	}
	return e.Code == ConnectionForced || e.Code == InvalidPath || e.Code >= FrameError
}

// NoMemoryFor returns the refusal of a new object, such as a "consumer", by a node whose memory is exhausted.
func NoMemoryFor(object string) *Error {
	return &Error{
		Code: ResourceError, ChannelOnly: true,
		Text: "the node has no memory for a new " + object + "; try again, close unused connections or delete unused queues",
	}
}
