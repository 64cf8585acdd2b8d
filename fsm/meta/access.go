package meta

import (
	"warren/internal/fields"
	"warren/mq"
)

// EventExchange is the exchange to which the broker publishes its events, if they are enabled.
const EventExchange = "amq.rabbitmq.event"

// PredeclaredExchanges returns the exchanges that every vhost is created with (AMQP 0-9-1 §3.1.3, and RabbitMQ's
// trace exchange).
func PredeclaredExchanges(vhost string) []ExchangeDeclare {
	declare := func(name, kind string, internal bool) ExchangeDeclare {
		return ExchangeDeclare{VHost: vhost, Name: name, Type: kind, Durable: true, Internal: internal}
	}
	return []ExchangeDeclare{
		declare("", "direct", false),
		declare("amq.direct", "direct", false),
		declare("amq.fanout", "fanout", false),
		declare("amq.topic", "topic", false),
		declare("amq.headers", "headers", false),
		declare("amq.match", "headers", false),
		declare("amq.rabbitmq.trace", "topic", true),
	}
}

func (s *State) vhostPut(op VHostPut) Result {
	if err := checkName("vhost", op.Name); err != nil {
		return errResult(err)
	}
	_, existed := s.vhosts.get([]byte(op.Name))
	s.vhosts.put([]byte(op.Name), (*VHost)(&op))
	if !existed {
		for _, x := range PredeclaredExchanges(op.Name) {
			s.exchangeDeclare(x)
		}
	}
	return Result{Value: !existed}
}

// VHostIsNewer reports whether a vhost was created after the queue with queueID. If so, the queue belonged to
// a deleted vhost of the same name. The default exchange is created with its vhost and has no bindings, so
// its Version is the log position at which the vhost was created, and is comparable to a queue ID. A stream that
// was restored with its vhost is older than that, and belongs to it nevertheless.
func (v *View) VHostIsNewer(vhost string, queueID mq.QueueID) bool {
	x := v.Exchange(vhost, "")
	return x != nil && x.Version > uint64(queueID) && !v.hasStream(queueID)
}

// VHostVersion returns a number that differs for each vhost that has had a name, or 0 if there is none now.
func (v *View) VHostVersion(vhost string) uint64 {
	x := v.Exchange(vhost, "") // see VHostIsNewer
	if x == nil {
		return 0
	}
	return x.Version
}

// SameVHost reports whether both Views have the vhost, and it was not deleted and recreated between them.
func (v *View) SameVHost(other *View, vhost string) bool {
	a, b := v.Exchange(vhost, ""), other.Exchange(vhost, "") // see VHostIsNewer
	return a != nil && b != nil && a.Version == b.Version
}

func (s *State) vhostDelete(op VHostDelete) Result {
	if _, ok := s.vhosts.get([]byte(op.Name)); !ok {
		return Result{Value: false}
	}
	for _, q := range s.queues.list(vhostPrefix(op.Name)) {
		s.removeQueue(q)
	}
	for _, q := range s.compactedQueues.list(vhostPrefix(op.Name)) {
		s.removeQueue(q)
	}
	for _, x := range s.exchanges.list(vhostPrefix(op.Name)) {
		s.removeExchange(x)
	}
	s.revokeVHostAccess(op.Name)
	s.deletePolicies(op.Name)
	s.deleteParameters(op.Name)
	s.tracing.delete([]byte(op.Name))
	s.vhosts.delete([]byte(op.Name))
	s.emit(PermissionsChanged{})
	s.emit(VHostDeleted(op))
	return Result{Value: true}
}

func (s *State) userPut(op UserPut) Result {
	if err := checkName("user", op.Name); err != nil {
		return errResult(err)
	}
	_, existed := s.users.get([]byte(op.Name))
	s.putUser((*User)(&op))
	s.emit(PermissionsChanged{})
	return Result{Value: !existed}
}

func (s *State) userDelete(op UserDelete) Result {
	if _, ok := s.users.get([]byte(op.Name)); !ok {
		return Result{Value: false}
	}
	s.revokeUserAccess(op.Name)
	s.markParameterUserDeleted(op.Name)
	s.users.delete([]byte(op.Name))
	s.emit(PermissionsChanged{})
	s.emit(UserDeleted(op))
	return Result{Value: true}
}

func (s *State) permissionSet(op PermissionSet) Result {
	if _, ok := s.users.get([]byte(op.User)); !ok {
		return errResult(NoUser(op.User))
	}
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(NoVHost(op.VHost))
	}
	key := permissionKey(op.User, op.VHost)
	_, existed := s.permissions.get(key)
	s.permissions.put(key, (*Permission)(&op))
	s.emit(PermissionsChanged{})
	return Result{Value: !existed}
}

func (s *State) permissionClear(op PermissionClear) Result {
	key := permissionKey(op.User, op.VHost)
	if _, ok := s.permissions.get(key); !ok {
		return Result{Value: false}
	}
	s.permissions.delete(key)
	s.emit(PermissionsChanged{})
	return Result{Value: true}
}

func vhostNotFoundError(name string) *mq.Error {
	return mq.Errorf(mq.NotFound, "vhost '%s' does not exist", name)
}

// Tracing marks a vhost whose messages are copied to amq.rabbitmq.trace. It is a separate record because the
// encoding of VHost is fixed by existing logs.
type Tracing struct{ VHost string }

func (t *Tracing) layout(c *fields.Codec) { c.Text(&t.VHost) }

func (s *State) tracingSet(op TracingSet) Result {
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(NoVHost(op.VHost))
	}
	_, enabled := s.tracing.get([]byte(op.VHost))
	switch {
	case op.On && !enabled:
		s.tracing.put([]byte(op.VHost), &Tracing{op.VHost})
	case !op.On && enabled:
		s.tracing.delete([]byte(op.VHost))
	}
	if enabled != op.On {
		s.emit(TracingChanged{})
	}
	return Result{Value: enabled != op.On}
}

// TopicPermission restricts a user on a topic exchange with two regular expressions for routing keys.
// {username} and {vhost} expand to the connection's values. Without a TopicPermission, all keys are allowed.
type TopicPermission struct {
	User, VHost, Exchange string
	Write, Read           string
}

func (p *TopicPermission) layout(c *fields.Codec) {
	c.Text(&p.User, &p.VHost, &p.Exchange, &p.Write, &p.Read)
}

func topicPermissionKey(user, vhost, exchange string) []byte {
	return append(topicPermissionPrefix(user, vhost), exchange...)
}

func topicPermissionPrefix(user, vhost string) []byte {
	return fields.AppendString(fields.AppendString(nil, user), vhost)
}

func (s *State) topicPermissionSet(op TopicPermissionSet) Result {
	if _, ok := s.users.get([]byte(op.User)); !ok {
		return errResult(NoUser(op.User))
	}
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(NoVHost(op.VHost))
	}
	key := topicPermissionKey(op.User, op.VHost, op.Exchange)
	_, existed := s.topicPermissions.get(key)
	s.topicPermissions.put(key, (*TopicPermission)(&op))
	s.emit(PermissionsChanged{})
	return Result{Value: !existed}
}

func (s *State) topicPermissionClear(op TopicPermissionClear) Result {
	var removed []*TopicPermission
	if op.All {
		removed = s.topicPermissions.list(topicPermissionPrefix(op.User, op.VHost))
	} else if p, ok := s.topicPermissions.get(topicPermissionKey(op.User, op.VHost, op.Exchange)); ok {
		removed = append(removed, p)
	}
	s.deleteTopicPermissions(removed)
	if len(removed) > 0 {
		s.emit(PermissionsChanged{})
	}
	return Result{Value: len(removed) > 0}
}

func (s *State) deleteTopicPermissions(permissions []*TopicPermission) {
	for _, p := range permissions {
		s.topicPermissions.delete(topicPermissionKey(p.User, p.VHost, p.Exchange))
	}
}

// revokeUserAccess removes a user's permissions and old password. Logs that predate topic permissions contain
// none, so their deletions replay unchanged.
func (s *State) revokeUserAccess(name string) {
	for _, p := range s.permissions.list(vhostPrefix(name)) {
		s.permissions.delete(permissionKey(p.User, p.VHost))
	}
	s.deleteTopicPermissions(s.topicPermissions.list(vhostPrefix(name)))
	s.oldPasswords.delete([]byte(name))
}

func (s *State) revokeVHostAccess(vhost string) {
	for _, p := range s.permissions.list(nil) {
		if p.VHost == vhost {
			s.permissions.delete(permissionKey(p.User, p.VHost))
		}
	}
	for _, p := range s.topicPermissions.list(nil) {
		if p.VHost == vhost {
			s.topicPermissions.delete(topicPermissionKey(p.User, p.VHost, p.Exchange))
		}
	}
}
