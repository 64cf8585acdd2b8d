package topology

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// VHostDefaults are the initial settings of new vhosts, from this node's configuration. As in RabbitMQ, they
// apply once, at creation, and never change existing objects. If nodes are configured differently, the node
// that handles the request decides.
type VHostDefaults struct {
	QueueType string // default queue type for a vhost created without one
	Limits    []VHostLimits
	Policies  []VHostPolicy
	Users     []VHostUser
	MaxVHosts int // 0 means unlimited
}

// VHostLimits are the limits for vhosts whose names match. The first match applies.
type VHostLimits struct {
	VHosts string // a regular expression
	Limits map[string]int64
}

// VHostPolicy is an operator policy for all vhosts whose names match.
type VHostPolicy struct {
	VHosts string
	Policy meta.Policy // without VHost
}

// VHostUser is a user with access to all vhosts whose names match. An existing user gets only the permission.
type VHostUser struct {
	VHosts     string
	User       meta.UserAdd
	Permission meta.PermissionSet // without VHost
}

// Of returns the operations that apply the defaults to a new vhost. isUser reports whether a user exists.
func (d *VHostDefaults) Of(vhost string, isUser func(string) bool) (ops []meta.Op, err error) {
	for _, l := range d.Limits {
		if matchesPattern(l.VHosts, vhost) {
			value, err := json.Marshal(l.Limits)
			if err != nil {
				return nil, err
			}
			ops = append(ops, meta.SettingPut{Name: meta.VHostLimitsSetting(vhost), Value: string(value)})
			break
		}
	}
	for _, p := range d.Policies {
		if matchesPattern(p.VHosts, vhost) {
			p.Policy.VHost, p.Policy.Operator = vhost, true
			ops = append(ops, meta.PolicySet{Policy: p.Policy})
		}
	}
	for _, u := range d.Users {
		if !matchesPattern(u.VHosts, vhost) {
			continue
		}
		if !isUser(u.User.Name) {
			ops = append(ops, u.User)
		}
		u.Permission.User, u.Permission.VHost = u.User.Name, vhost
		ops = append(ops, u.Permission)
	}
	return ops, nil
}

// matchesPattern reports whether name matches a pattern, which was validated with the configuration.
func matchesPattern(pattern, name string) bool {
	p, err := meta.CompilePattern(pattern)
	return err == nil && p.MatchString(name)
}

// withDefaults returns op followed by the operations it implies: the defaults of a new vhost, and those of
// meta.View.MarkNewUser for each new user. pendingVHosts is the number of vhosts that will be created before
// op.
func (o *Operator) withDefaults(c meta.Current, op meta.Op, pendingVHosts int) ([]meta.Op, error) {
	view := c.View()
	h, ok := op.(meta.VHostPut)
	if !ok || view.VHost(h.Name) != nil {
		return append([]meta.Op{op}, view.MarkNewUser(op, o.Catalog.NowMs())...), nil
	}
	if limit := o.VHosts.MaxVHosts; limit > 0 && pendingVHosts+len(slices.Collect(view.VHosts())) >= limit {
		return nil, mq.Errorf(mq.PreconditionFailed, "cannot create vhost '%s': vhost limit of %d is reached", h.Name, limit)
	}
	h.DefaultQueueType = cmp.Or(h.DefaultQueueType, o.VHosts.QueueType)
	defaults, err := o.VHosts.Of(h.Name, func(user string) bool { return view.User(user) != nil })
	if err != nil {
		return nil, err
	}
	ops := []meta.Op{h}
	for _, op := range defaults {
		if err := o.CheckChange(op); err != nil {
			return nil, fmt.Errorf("defaults of vhost '%s': %w", h.Name, err)
		}
		ops = append(append(ops, op), view.MarkNewUser(op, o.Catalog.NowMs())...)
	}
	return ops, nil
}

// withQueueType adds the vhost's default type to a queue declared without one, as RabbitMQ does, if its
// properties allow a quorum queue or stream. A default of classic needs no argument.
func withQueueType(h *meta.VHost, op mq.QueueDeclare) mq.Table {
	const key = "x-queue-type"
	_, hasType := op.Args.Get(key)
	if hasType || h == nil || h.DefaultQueueType != "quorum" && h.DefaultQueueType != "stream" || !op.Durable || op.Exclusive || op.AutoDelete {
		return op.Args
	}
	return append(slices.Clone(op.Args), mq.Field{Key: key, Value: h.DefaultQueueType})
}
