// Package permit decides whether a user may publish or take messages. AMQP sessions call it, and so
// does every feature that handles messages on a user's behalf, such as browsing and moving. A new
// feature of that kind holds a Permit and has no checks of its own.
package permit
