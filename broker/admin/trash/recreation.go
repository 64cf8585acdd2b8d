package trash

import (
	"cmp"
	"fmt"

	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
)

// recreation selects the definitions of an entry that an undo applies. An object that exists again stays as it is.
type recreation struct {
	view     *meta.View // with the vhost and the policies that the undo creates
	operator *topology.Operator
	entry    *Entry
	// joins is set if a vhost that was created again takes the contents. The old users get no access to it.
	joins bool

	ops       []meta.Op
	notes     []string
	queues    map[string]*meta.Queue // the new ones, by name
	exchanges map[string]*meta.Exchange
	deferral  bindingDeferral
	conflict  string // describes the entry's exchange, if that exists again with another type
}

func newRecreation(v *meta.View, o *topology.Operator, e *Entry) *recreation {
	return &recreation{
		view:      v,
		operator:  o,
		entry:     e,
		joins:     e.OfEarlierVHost && v.VHost(e.VHost) != nil,
		queues:    map[string]*meta.Queue{},
		exchanges: map[string]*meta.Exchange{},
		deferral:  bindingDeferral{view: v, entry: e.deletion},
	}
}

func (r *recreation) selectOps() error {
	for _, op := range r.entry.deletion.Definitions() {
		if r.admit(op) {
			r.ops = append(r.ops, op)
		}
	}
	if n := r.deferral.count; n > 0 {
		r.note("bindings whose other end is in the trash return with the undo of that entry: %d", n)
	}
	if r.joins {
		r.note("the permissions, shovels and federation upstreams of the deleted virtual host are not restored")
	}

	limit, isLimited := r.view.VHostQueueLimit(r.entry.VHost)
	if isLimited && len(r.queues) > 0 && int64(r.view.QueueCountIn(r.entry.VHost)+len(r.queues)) > limit {
		return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because virtual host '%s' would exceed its limit of %d queues", r.entry.VHost, limit)
	}
	return nil
}

// admit reports whether an operation is needed, and records what it creates.
func (r *recreation) admit(op meta.Op) bool {
	v := r.view
	switch op := op.(type) {
	case meta.VHostPut:
		return r.assumeIf(v.VHost(op.Name) == nil, op)
	case meta.SettingPut:
		_, isSet := v.Setting(op.Name)
		return !isSet && !r.joins
	case meta.PolicySet:
		return r.assumeIf(r.admitPolicy(&op.Policy), op)
	case meta.ExchangeDeclare:
		return r.admitExchange(op)
	case meta.ExchangeDeclareWithQueue:
		return r.admitExchange(op.ExchangeDeclare)
	case meta.QueueDeclare:
		return r.admitQueue(op)
	case meta.QueuePause:
		return r.queues[op.Name] != nil
	case meta.QueueAccept:
		return r.queues[op.Name] != nil
	case meta.Bind:
		return r.admitBinding(&op.Binding)
	case meta.PermissionSet:
		return v.Permission(op.User, op.VHost) == nil && r.admitUser(op.User, "the permissions")
	case meta.TopicPermissionSet:
		return v.TopicPermission(op.User, op.VHost, op.Exchange) == nil && r.admitUser(op.User, "a topic permission")
	case meta.ParameterSet:
		isNew := v.Parameter(op.VHost, op.Component, op.Name) == nil && !r.joins
		return isNew && (op.User == "" || r.admitUser(op.User, fmt.Sprintf("the %s '%s'", op.Component, op.Name)))
	}
	return !r.joins
}

// assumeIf applies an operation to the View if it is needed, so that the new queues get their effective arguments.
func (r *recreation) assumeIf(isNeeded bool, op meta.Op) bool {
	if isNeeded {
		r.view, _ = r.view.With(op)
	}
	return isNeeded
}

// admitPolicy leaves the policies of a joined vhost alone. An old limit could drop the messages of its queues.
func (r *recreation) admitPolicy(p *meta.Policy) bool {
	existing := r.view.Policy(p.VHost, p.Name)
	if p.Operator {
		existing = r.view.OperatorPolicy(p.VHost, p.Name)
	}

	if existing == nil && r.joins {
		r.note("policy '%s' is not restored", p.Name)
	}
	return existing == nil && !r.joins
}

func (r *recreation) admitExchange(op meta.ExchangeDeclare) bool {
	existing := r.view.Exchange(op.VHost, op.Name)
	if existing == nil {
		r.exchanges[op.Name] = &meta.Exchange{VHost: op.VHost, Name: op.Name, Type: op.Type, Args: op.Args}
		return true
	}

	if existing.Type != op.Type {
		difference := fmt.Sprintf("exchange '%s' had the type %s, and was declared again as %s", op.Name, op.Type, existing.Type)
		r.note("%s, so its bindings may match other messages", difference)
		if r.entry.Kind == DeletedExchange && op.Name == r.entry.Name {
			r.conflict = difference
		}
	} else if existing.CheckEquivalent(&op) != nil {
		r.note("exchange '%s' was declared again with other properties or arguments, and keeps those", op.Name)
	}
	return false
}

func (r *recreation) admitQueue(op meta.QueueDeclare) bool {
	if r.view.Queue(op.VHost, op.Name) != nil {
		return false
	}

	declared := meta.Queue{VHost: op.VHost, Name: op.Name, Durable: op.Durable, Args: op.Args, Group: op.Group}
	r.queues[op.Name] = r.view.WithPolicies(declared)
	return true
}

func (r *recreation) admitBinding(b *meta.Binding) bool {
	if r.view.HasBinding(*b) {
		return false
	}

	var q *meta.Queue
	if !b.ToExchange {
		q = r.findQueue(b.Destination)
		if q == nil {
			r.deferral.add(b, object{name: b.Destination})
			return false
		}
		if q.Owner != 0 && uint64(q.ID) > r.entry.deletion.Serial { // it may be another client's
			return false
		}
	}

	if name, isMissing := r.findMissingExchange(b); isMissing {
		if !r.deferral.add(b, object{name: name, isExchange: true}) {
			r.note("the binding from exchange '%s' to '%s' is not restored, because an exchange is deleted", b.Source, b.Destination)
		}
		return false
	}

	source := r.findExchange(b.Source)
	if err := r.operator.CheckBinding(source, b, q); err != nil {
		r.note("the binding from exchange '%s' to '%s' is not restored: %v", b.Source, b.Destination, err)
		return false
	}
	return true
}

func (r *recreation) findMissingExchange(b *meta.Binding) (name string, isMissing bool) {
	if b.ToExchange && r.findExchange(b.Destination) == nil {
		return b.Destination, true
	}
	return b.Source, r.findExchange(b.Source) == nil
}

// admitUser reports whether a user is still the one that the deleted vhost knew. what names the user's definition.
func (r *recreation) admitUser(user, what string) bool {
	if r.joins {
		return false
	}

	isDeleted := r.view.UserDeletedSince(user, r.entry.deletion.Index())
	if isDeleted {
		r.note("user '%s' was deleted since, so the undo leaves out %s", user, what)
	}
	return !isDeleted
}

func (r *recreation) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *recreation) findExchange(name string) *meta.Exchange {
	return cmp.Or(r.exchanges[name], r.view.Exchange(r.entry.VHost, name))
}

func (r *recreation) findQueue(name string) *meta.Queue {
	return cmp.Or(r.queues[name], r.view.Queue(r.entry.VHost, name))
}

// findDestination returns the queue that takes the messages of a part: the one named to, or else the one with its name.
func (r *recreation) findDestination(part *Part, to string) (*meta.Queue, error) {
	vhost := r.entry.VHost
	if part.Role == meta.RoleDelayed && r.entry.resumption == nil {
		q := r.view.InternalQueueOf(vhost, part.Name)
		if r.exchanges[part.Name] == nil && (q == nil || q.Role != part.Role) {
			return nil, mq.Errorf(mq.PreconditionFailed, "exchange '%s' in vhost '%s' is deleted, or has another type now: the delayed messages need it as it was", part.Name, vhost)
		}
		return cmp.Or(q, &meta.Queue{VHost: vhost, Name: part.Name, Role: part.Role}), nil
	}

	q := r.findQueue(cmp.Or(to, part.Name))
	switch {
	case q == nil && to == "":
		return nil, mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' was deleted since: undo that first, or undo with --to QUEUE", part.Name, vhost)
	case q == nil:
		return nil, meta.NoQueue(vhost, to)
	case part.IsStream():
		return q, checkStreamDestination(q)
	}
	return q, checkDestination(q)
}

// checkDestination refuses a queue in which returning messages would be less safe than they were.
func checkDestination(q *meta.Queue) error {
	if q.Owner == 0 && !q.IsStream() {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is transient or a stream: name a durable queue with --to QUEUE", q.Name, q.VHost)
}
