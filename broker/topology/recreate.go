package topology

import (
	"warren/fsm/meta"
	"warren/mq"
)

// CheckRecreation checks the permissions that a client needs to declare and bind what the operations create. An
// exchange must precede its bindings. Operations that no client can request are refused.
func (t *Editor) CheckRecreation(c meta.Current, ops []meta.Op) error {
	newExchanges := map[string]*meta.Exchange{}
	checkExchange := func(d meta.ExchangeDeclare) error {
		newExchanges[d.Name] = &meta.Exchange{Name: d.Name, Type: d.Type}
		return firstError(t.access.Configure(c, exchangeResource, d.Name), t.checkAlternate(c, d.Name, d.Args))
	}

	for _, op := range ops {
		var err error
		switch op := op.(type) {
		case meta.ExchangeDeclare:
			err = checkExchange(op)
		case meta.ExchangeDeclareWithQueue:
			err = checkExchange(op.ExchangeDeclare)
		case meta.QueueDeclare:
			err = firstError(t.access.Configure(c, QueueResource, op.Name), t.checkDeadLetter(c, op.Name, op.Args))
		case meta.QueuePause:
			err = t.access.Configure(c, QueueResource, op.Name)
		case meta.QueueAccept:
			err = t.access.Configure(c, QueueResource, op.Name)
		case meta.Bind:
			err = t.checkRecreatedBinding(c, op.Binding, newExchanges[op.Source])
		default:
			err = mq.Errorf(mq.AccessRefused, "only an administrator can recreate these objects of vhost '%s'", t.identity.VHost)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRecreatedBinding takes the binding's source if that is recreated too, and nil otherwise.
func (t *Editor) checkRecreatedBinding(c meta.Current, b meta.Binding, source *meta.Exchange) error {
	if err := t.checkBindAccess(c, b); err != nil {
		return err
	}

	if source == nil {
		var err error
		if source, err = t.lookupExchange(b.Source); err != nil {
			return err
		}
	}
	return t.checkBindTopicAccess(c, source, b.Key)
}

// ConfigureExchange checks permission to create or delete an exchange.
func (a *Access) ConfigureExchange(c meta.Current, name string) error {
	return a.Configure(c, exchangeResource, name)
}
