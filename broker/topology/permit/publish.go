package permit

import (
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// A publish is checked by Exchange and then by Message. Together they perform the checks in RabbitMQ's order.

// Exchange checks that the user may write to an exchange, that it exists, and that it is not internal. v must
// have been loaded under the lease.
func Exchange(a *topology.Access, v *meta.View, name string) error {
	if err := a.AllowPublish(v, name); err != nil {
		return err
	}
	x := v.Exchange(a.VHost(), name)
	if x == nil {
		return meta.NoExchange(a.VHost(), name)
	}
	if x.Internal {
		return mq.Errorf(mq.AccessRefused, "cannot publish to internal exchange '%s' in vhost '%s'", x.Name, x.VHost)
	}
	return nil
}

// Message checks the user_id of a message and all of its routing keys, and returns the keys of its CC and BCC
// headers. keyChecked means that the exchange and routing key have already been checked under this View; a
// message without headers and user_id then needs no further check.
func Message(a *topology.Access, v *meta.View, m mq.Content, keyChecked bool) (keys format.SenderKeys, err error) {
	keys, err = format.ReadSenderKeys(m)
	if user := format.UserID(m); err == nil && user != nil {
		err = a.AllowUserID(v, user)
	}
	if err != nil || keyChecked && len(keys.Keys) == 0 {
		return keys, err
	}
	return keys, routingKeys(a, v, m, keys.Keys)
}

// Direct checks a message that enters a queue without routing. The caller has checked the default exchange
// with Exchange. Consumers may trust the exchange and routing key that the message carries, so the user must
// be allowed to publish with them, although that exchange may be internal or missing. Keys in CC and BCC
// headers are not returned.
func Direct(a *topology.Access, v *meta.View, m mq.Content, keyChecked bool) (keys format.SenderKeys, err error) {
	if !keyChecked {
		if err := a.AllowPublish(v, string(m.Exchange())); err != nil {
			return keys, err
		}
	}
	keys, err = Message(a, v, m, keyChecked)
	keys.Keys = nil
	return keys, err
}

// routingKeys checks the topic permissions for the routing key of a message, and for extraKeys.
func routingKeys(a *topology.Access, v *meta.View, m mq.Content, extraKeys [][]byte) error {
	x := v.Exchange(a.VHost(), string(m.Exchange()))
	if x == nil || x.Type != "topic" {
		return nil
	}
	err := a.AllowTopic(v, "write", x.Name, string(m.RoutingKey()))
	for i := 0; i < len(extraKeys) && err == nil; i++ {
		err = a.AllowTopic(v, "write", x.Name, string(extraKeys[i]))
	}
	return err
}
