package web

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"warren/mq"
)

// rights ask the server again for each thing.
type rights struct {
	*Backend
	user, tags, address string
}

// From are those of the same user who comes from another address.
func (r *rights) From(address string) mq.Rights {
	return &rights{r.Backend, r.user, r.tags, cmp.Or(address, "unknown")}
}

// Enter asks about a vhost.
func (r *rights) Enter(vhost string) error {
	return r.check(r.config.VHost, url.Values{"vhost": {vhost}, "ip": {r.address}})
}

// Use asks about a queue or an exchange.
func (r *rights) Use(vhost, kind, name, permission string) error {
	return r.check(r.config.Resource, url.Values{"vhost": {vhost}, "resource": {kind}, "name": {name}, "permission": {permission}})
}

// Route asks about a routing key.
func (r *rights) Route(vhost, exchange, key, permission string) error {
	return r.check(r.config.Topic, url.Values{
		"vhost": {vhost}, "resource": {"topic"}, "name": {exchange}, "permission": {permission}, "routing_key": {key},
		"variable_map.username": {r.user}, "variable_map.vhost": {vhost},
	})
}

// Until is never: the server is asked whenever somebody logs in.
func (r *rights) Until() time.Time { return time.Time{} }

func (r *rights) check(path string, q url.Values) error {
	q.Set("username", r.user)
	q.Set("tags", r.tags)
	// Nobody hands a context down to here. The client has a timeout of its own.
	_, err := r.query(context.Background(), path, q)
	return err
}
