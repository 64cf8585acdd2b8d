// Package auth authenticates users and selects the source of their permissions, independently of the
// client's protocol. A Backend is the cluster's own user store or an external service: see packages
// ldap, oauth and web.
//
// A Chain tries backends in order. A Cache keeps the results of one Step for a limited time. A Guard
// wraps the Chain, throttles password guessing and applies Restrictions. Cache and Guard each keep a
// bounded in-memory map under their own mutex, which is never held during a call to a backend.
//
// A refusal is distinct from a backend that could not decide. Only refusals may be cached or count as
// failed logins, so an outage does not lock users out after it ends. Passwords appear in cache keys
// only as an HMAC.
package auth
