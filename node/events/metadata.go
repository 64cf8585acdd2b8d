package events

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/mq"
)

// internalUser is RabbitMQ's actor for changes that no user requested.
const internalUser = "rmq-internal"

// Changed publishes an event for each edit among the metadata changes. It does not block.
func (p *Publisher) Changed(changes []meta.Change) {
	if !p.hasSubscribers() {
		return
	}
	for _, change := range changes {
		switch c := change.(type) {
		case meta.Edited[meta.VHost]:
			p.emitterFor(c.By).vhostChanged(c.Old, c.New, p.Broker.View())
		case meta.Edited[meta.User]:
			p.emitterFor(c.By).userChanged(c.Old, c.New)
		case meta.Edited[meta.Permission]:
			p.emitterFor(c.By).permissionChanged(c.Old, c.New)
		case meta.Edited[meta.TopicPermission]:
			p.emitterFor(c.By).topicPermissionChanged(c.Old, c.New)
		case meta.Edited[meta.Exchange]:
			p.emitterFor(c.By).exchangeChanged(c.Old, c.New)
		case meta.Edited[meta.Queue]:
			p.emitterFor(c.By).queueChanged(c.Old, c.New)
		case meta.Edited[meta.Binding]:
			p.emitterFor(c.By).bindingChanged(c.Old, c.New)
		case meta.Edited[meta.Policy]:
			p.emitterFor(c.By).policyChanged(c.Old, c.New)
		case meta.Edited[meta.Parameter]:
			param := cmp.Or(c.New, c.Old)
			p.emitterFor(c.By).parameterChanged(c.New != nil, headers{"vhost": param.VHost, "component": param.Component, "name": param.Name})
		case meta.Edited[meta.Setting]:
			p.emitterFor(c.By).settingChanged(c.Old, c.New)
		}
	}
}

// emitter publishes the events of one user's change. Its methods take the old and the new record,
// of which one may be nil.
type emitter func(key string, h headers)

func (p *Publisher) emitterFor(user string) emitter {
	return func(key string, h headers) {
		h[actorHeader] = cmp.Or(user, internalUser)
		p.publish(key, h)
	}
}

func (emit emitter) vhostChanged(old, v *meta.VHost, view *meta.View) {
	if v == nil {
		emit("vhost.deleted", headers{"name": old.Name})
		return
	}
	key := "vhost.created"
	if old != nil {
		if old.Description == v.Description && old.DefaultQueueType == v.DefaultQueueType && slices.Equal(old.Tags, v.Tags) {
			return
		}
		key = "vhost.updated"
	}
	emit(key, headers{
		"name": v.Name, "description": v.Description, "tags": toFieldArray(v.Tags), "default_queue_type": cmp.Or(v.DefaultQueueType, "classic"),
		"protected_from_deletion": v.Protected(), "tracing": view.Tracing(v.Name),
	})
}

func (emit emitter) userChanged(old, u *meta.User) {
	switch {
	case u == nil:
		emit("user.deleted", headers{"name": old.Name})
		return
	case old == nil:
		emit("user.created", headers{"name": u.Name})
		old = &meta.User{}
	case u.PasswordHash == old.PasswordHash:
	case u.PasswordHash == "":
		emit("user.password.cleared", headers{"name": u.Name})
	default:
		emit("user.password.changed", headers{"name": u.Name})
	}
	if !slices.Equal(old.Tags, u.Tags) {
		emit("user.tags.set", headers{"name": u.Name, "tags": toFieldArray(u.Tags)})
	}
}

func (emit emitter) permissionChanged(old, p *meta.Permission) {
	switch {
	case p == nil:
		emit("permission.deleted", headers{"user": old.User, "vhost": old.VHost})
	case old == nil || *old != *p:
		emit("permission.created", headers{"user": p.User, "vhost": p.VHost, "configure": p.Configure, "write": p.Write, "read": p.Read})
	}
}

func (emit emitter) topicPermissionChanged(old, p *meta.TopicPermission) {
	switch {
	case p == nil:
		emit("topic.permission.deleted", headers{"user": old.User, "vhost": old.VHost})
	case old == nil || *old != *p:
		emit("topic.permission.created", headers{"user": p.User, "vhost": p.VHost, "exchange": p.Exchange, "write": p.Write, "read": p.Read})
	}
}

func (emit emitter) exchangeChanged(old, x *meta.Exchange) {
	switch {
	case x == nil:
		emit("exchange.deleted", headers{"vhost": old.VHost, "name": old.Name})
	case old == nil:
		policy := ""
		if p := x.Policy(); p != nil {
			policy = p.Name
		}
		emit("exchange.created", headers{
			"vhost": x.VHost, "name": x.Name, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal,
			"arguments": erlangTerms(x.Args), "policy": policy,
		})
	}
}

func (emit emitter) queueChanged(old, next *meta.Queue) {
	q := cmp.Or(next, old)
	kind, _ := q.Args.String("x-queue-type")
	h := headers{"vhost": q.VHost, "name": q.Name, "type": "rabbit_" + cmp.Or(kind, "classic") + "_queue"}
	switch policy := cmp.Or(q.Policy(), q.OperatorPolicy()); {
	case next == nil:
		emit("queue.deleted", h)
	case old == nil:
		h["durable"], h["auto_delete"], h["exclusive"], h["arguments"] = q.Durable, q.AutoDelete, q.Exclusive, erlangTerms(definitions.GivenArguments(q))
		emit("queue.created", h)
	case len(meta.CompareDeclarations(old.Durable, old.Args, q.Durable, q.Args)) > 0:
		h["durable"], h["arguments"] = q.Durable, erlangTerms(definitions.GivenArguments(q))
		emit("queue.updated", h)
	case slices.Equal(old.Policies(), q.Policies()):
	case policy == nil:
		emit("queue.policy.cleared", h)
	default:
		emit("queue.policy.updated", addFields(h, policyFields(policy)))
	}
}

func (emit emitter) bindingChanged(old, next *meta.Binding) {
	b, key, kind := cmp.Or(next, old), "binding.created", "queue"
	if next == nil {
		key = "binding.deleted"
	}
	if b.ToExchange {
		kind = "exchange"
	}
	emit(key, headers{
		"vhost": b.VHost, "source_name": b.Source, "source_kind": "exchange", "destination_name": b.Destination, "destination_kind": kind,
		"routing_key": b.Key, "arguments": erlangTerms(b.Args),
	})
}

func (emit emitter) policyChanged(old, next *meta.Policy) {
	p := cmp.Or(next, old)
	h := headers{"vhost": p.VHost, "name": p.Name}
	if p.Operator {
		parameter := headers{"vhost": p.VHost, "name": p.Name, "component": definitions.PolicyComponent}
		if next != nil {
			parameter["value"] = policyFields(p)
		}
		emit.parameterChanged(next != nil, parameter)
	}
	switch {
	case next != nil:
		emit("policy.set", addFields(h, policyFields(p)))
	case p.Operator:
		emit("operator.policy.cleared", h)
	default:
		emit("policy.cleared", h)
	}
}

func policyFields(p *meta.Policy) mq.Table {
	return mq.Table{
		{Key: "pattern", Value: p.Pattern}, {Key: "apply-to", Value: p.ApplyTo}, {Key: "priority", Value: p.Priority},
		{Key: "definition", Value: definitions.GivenDefinition(p)},
	}
}

// parameterChanged publishes a parameter event. It includes a value only for limits and operator policies, because
// other values may contain credentials.
func (emit emitter) parameterChanged(set bool, h headers) {
	if set {
		emit("parameter.set", h)
	} else {
		emit("parameter.cleared", h)
	}
}

// settingChanged publishes global parameters and limits. The other settings are internal.
func (emit emitter) settingChanged(old, next *meta.Setting) {
	setting := cmp.Or(next, old).Name
	if name, ok := meta.GlobalParameterName(setting); ok {
		emit.parameterChanged(next != nil, headers{"component": "global", "name": name})
	} else if user, ok := strings.CutPrefix(setting, meta.UserLimitsSetting("")); ok {
		emit.limitsChanged("user", next, headers{"username": user})
	} else if vhost, ok := strings.CutPrefix(setting, meta.VHostLimitsSetting("")); ok {
		parameter := headers{"vhost": vhost, "component": definitions.LimitsComponent, "name": "limits"}
		if next != nil {
			parameter["value"] = limitFields(next)
		}
		emit.parameterChanged(next != nil, parameter)
		emit.limitsChanged("vhost", next, headers{"vhost": vhost})
	}
}

func (emit emitter) limitsChanged(scope string, s *meta.Setting, h headers) {
	h["name"] = "limits"
	if s == nil {
		emit(scope+".limits.cleared", h)
	} else {
		emit(scope+".limits.set", addFields(h, limitFields(s)))
	}
}

func limitFields(s *meta.Setting) (fields mq.Table) {
	var limits map[string]float64
	_ = json.Unmarshal([]byte(s.Value), &limits) // the value was checked when it was set
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		fields = append(fields, mq.Field{Key: name, Value: int64(limits[name])})
	}
	return fields
}

func addFields(h headers, fields mq.Table) headers {
	for _, f := range fields {
		h[f.Key] = f.Value
	}
	return h
}
