package role

import (
	"iter"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// View is the metadata filtered for one operator: objects that the operator may not see are absent. Requests
// and commands get no other View, so they need no filters of their own. It belongs to one request, and to one
// goroutine.
type View struct {
	unfiltered
	Visibility *Visibility
}

// unfiltered has the methods of a meta.View that View exposes without filtering, because their results name
// no queue, exchange or policy. Access to them is controlled by the tag that a request requires.
type unfiltered interface {
	ClusterName() (string, bool)
	Level() int
	Nodes() []*meta.Node
	NodeByID(mq.NodeID) *meta.Node
	IncarnationNode(mq.IncarnationID) (mq.NodeID, bool)
	InMaintenance(mq.NodeID) bool
	PassiveError() *mq.Error
	Mismatch() string
	Group(mq.GroupID) *meta.Group
	User(name string) *meta.User
	Users() iter.Seq[*meta.User]
	OldPasswords(nowMs int64) iter.Seq[*meta.OldPassword]
	Setting(name string) (string, bool)
	Settings() iter.Seq[*meta.Setting]
	Tracing(vhost string) bool
}

// FilteredView returns the metadata that the operator may see.
func (s *Visibility) FilteredView() View { return View{s.View, s} }

// Unfiltered returns the full metadata. It is for internal checks, and for requests whose role may see
// everything.
func (v View) Unfiltered() *meta.View { return v.Visibility.View }

// VHost returns the named vhost, or nil.
func (v View) VHost(name string) *meta.VHost {
	return ifVisible(v.Unfiltered().VHost(name), v.vhostVisible)
}

// VHosts yields the visible vhosts. A monitoring user sees all, but may not have access to their contents.
func (v View) VHosts() iter.Seq[*meta.VHost] { return filter(v.Unfiltered().VHosts(), v.vhostVisible) }

func (v View) vhostVisible(h *meta.VHost) bool { return v.Visibility.VHost(h.Name) }

// Queue returns the named queue, or nil.
func (v View) Queue(vhost, name string) *meta.Queue {
	return ifVisible(v.Unfiltered().Queue(vhost, name), v.queueVisible)
}

// EachQueue yields the queues of a vhost.
func (v View) EachQueue(vhost string) iter.Seq[*meta.Queue] {
	return filter(v.Unfiltered().EachQueue(vhost), v.queueVisible)
}

func (v View) queueVisible(x *meta.Queue) bool { return v.Visibility.Queue(x.VHost, x.Name) }

// Exchange returns the named exchange, or nil.
func (v View) Exchange(vhost, name string) *meta.Exchange {
	return ifVisible(v.Unfiltered().Exchange(vhost, name), v.exchangeVisible)
}

// EachExchange yields the exchanges of a vhost.
func (v View) EachExchange(vhost string) iter.Seq[*meta.Exchange] {
	return filter(v.Unfiltered().EachExchange(vhost), v.exchangeVisible)
}

func (v View) exchangeVisible(x *meta.Exchange) bool { return v.Visibility.Exchange(x.VHost, x.Name) }

// EachBinding yields the bindings of a vhost.
func (v View) EachBinding(vhost string) iter.Seq[*meta.Binding] {
	return filter(v.Unfiltered().EachBinding(vhost), v.Visibility.bindingVisible)
}

// BindingsFrom yields the bindings whose source is an exchange.
func (v View) BindingsFrom(vhost, exchange string) iter.Seq[*meta.Binding] {
	return filter(v.Unfiltered().BindingsFrom(vhost, exchange), v.Visibility.bindingVisible)
}

// BindingsToQueue yields the bindings whose destination is a queue.
func (v View) BindingsToQueue(vhost, queue string) iter.Seq[*meta.Binding] {
	return filter(v.Unfiltered().BindingsToQueue(vhost, queue), v.Visibility.bindingVisible)
}

// BindingsToExchange yields the bindings whose destination is an exchange.
func (v View) BindingsToExchange(vhost, exchange string) iter.Seq[*meta.Binding] {
	return filter(v.Unfiltered().BindingsToExchange(vhost, exchange), v.Visibility.bindingVisible)
}

// Policy returns the named policy, or nil.
func (v View) Policy(vhost, name string) *meta.Policy {
	return ifVisible(v.Unfiltered().Policy(vhost, name), v.policyVisible)
}

// Policies yields the policies of a vhost.
func (v View) Policies(vhost string) iter.Seq[*meta.Policy] {
	return filter(v.Unfiltered().Policies(vhost), v.policyVisible)
}

// OperatorPolicy returns the named operator policy, or nil.
func (v View) OperatorPolicy(vhost, name string) *meta.Policy {
	return ifVisible(v.Unfiltered().OperatorPolicy(vhost, name), v.policyVisible)
}

// OperatorPolicies yields the operator policies of a vhost.
func (v View) OperatorPolicies(vhost string) iter.Seq[*meta.Policy] {
	return filter(v.Unfiltered().OperatorPolicies(vhost), v.policyVisible)
}

func (v View) policyVisible(p *meta.Policy) bool { return v.Visibility.CanAccess(p.VHost) }

// Permission returns a user's permission in a vhost that the operator administers, or nil.
func (v View) Permission(user, vhost string) *meta.Permission {
	return ifVisible(v.Unfiltered().Permission(user, vhost), v.permissionVisible)
}

// Permissions yields the permissions in the vhosts that the operator administers.
func (v View) Permissions() iter.Seq[*meta.Permission] {
	return filter(v.Unfiltered().Permissions(), v.permissionVisible)
}

func (v View) permissionVisible(p *meta.Permission) bool { return v.Visibility.Administers(p.VHost) }

// TopicPermission is like Permission, for topic permissions.
func (v View) TopicPermission(user, vhost, exchange string) *meta.TopicPermission {
	return ifVisible(v.Unfiltered().TopicPermission(user, vhost, exchange), v.topicPermissionVisible)
}

// TopicPermissions is like Permissions, for topic permissions.
func (v View) TopicPermissions() iter.Seq[*meta.TopicPermission] {
	return filter(v.Unfiltered().TopicPermissions(), v.topicPermissionVisible)
}

func (v View) topicPermissionVisible(p *meta.TopicPermission) bool {
	return v.Visibility.Administers(p.VHost)
}

// Audits returns the latest changes in the vhosts that the operator administers. A monitoring user gets the
// changes in accessible vhosts, the changes to any vhost's own properties and limits, and the changes that
// belong to no vhost.
func (v View) Audits() []meta.Audit {
	s, maySeeEvent := v.Visibility, v.Visibility.EventFilter()
	return slices.DeleteFunc(v.Unfiltered().Audits(), func(a meta.Audit) bool {
		if s.Monitors() && (a.VHost == "" || strings.HasPrefix(a.Action, "vhost.") || a.IsVHostLimits()) {
			return false
		}
		return !maySeeEvent(a.VHost, a.TimeMs) || !s.Administers(a.VHost) && (!s.Monitors() || !s.CanAccess(a.VHost))
	})
}

func ifVisible[T any](v *T, visible func(*T) bool) *T {
	if v == nil || !visible(v) {
		return nil
	}
	return v
}

func filter[T any](seq iter.Seq[T], visible func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for v := range seq {
			if visible(v) && !yield(v) {
				return
			}
		}
	}
}
