package web

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"warren/mq"
)

// rights implements mq.Rights by querying the server for each check.
type rights struct {
	*Backend
	user, tags, address string
	clientID            string // empty unless the client uses MQTT
}

// From returns the same user's rights for another client address.
func (r *rights) From(address string) mq.Rights {
	return &rights{r.Backend, r.user, r.tags, cmp.Or(address, "unknown"), r.clientID}
}

// Enter checks access to a vhost.
func (r *rights) Enter(vhost string) error {
	return r.check(r.config.VHost, "client_id", url.Values{"vhost": {vhost}, "ip": {r.address}})
}

// Use checks access to a queue or an exchange.
func (r *rights) Use(vhost, kind, name, permission string) error {
	return r.check(r.config.Resource, "client_id", url.Values{"vhost": {vhost}, "resource": {kind}, "name": {name}, "permission": {permission}})
}

// Route checks access to a routing key.
func (r *rights) Route(vhost, exchange, key, permission string) error {
	return r.check(r.config.Topic, "variable_map.client_id", url.Values{
		"vhost": {vhost}, "resource": {"topic"}, "name": {exchange}, "permission": {permission}, "routing_key": {key},
		"variable_map.username": {r.user}, "variable_map.vhost": {vhost},
	})
}

// Until returns the zero time, because the login does not expire.
func (r *rights) Until() time.Time { return time.Time{} }

// check queries the server. clientIDKey is the parameter that has the client id in this kind of query.
func (r *rights) check(path, clientIDKey string, q url.Values) error {
	if r.clientID != "" {
		q.Set(clientIDKey, r.clientID)
	}
	q.Set("username", r.user)
	q.Set("tags", r.tags)
	// mq.Rights has no context. The client has its own timeout.
	_, err := r.query(context.Background(), path, q)
	return err
}
