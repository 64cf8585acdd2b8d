// Package permit decides whether a user may publish or consume messages. It is used by AMQP sessions and by
// every feature that handles messages on a user's behalf, such as browsing and moving. A new feature of that
// kind should hold a Permit instead of implementing its own checks.
package permit
