package meta

import (
	"crypto/sha256"
	"encoding/hex"

	"warren/internal/fields"
	"warren/mq"
)

// RefKind is the kind of a definition. The values are stored in logs.
type RefKind uint8

// The kinds of definitions that have a version.
const (
	RefUser RefKind = iota + 1
	RefVHost
	RefPermission
	RefTopicPermissions // all those of one user in a vhost
	RefPolicy
	RefOperatorPolicy
	RefParameter
	RefSetting
	RefQueue
	RefExchange
)

// Ref names a definition. For permissions, Name is the user.
type Ref struct {
	Kind                   RefKind
	VHost, Component, Name string
}

// PolicyRef returns the Ref of a policy or an operator policy.
func PolicyRef(vhost, name string, isOperator bool) Ref {
	if isOperator {
		return Ref{Kind: RefOperatorPolicy, VHost: vhost, Name: name}
	}
	return Ref{Kind: RefPolicy, VHost: vhost, Name: name}
}

// versionBytes is the length of the hash in a version.
const versionBytes = 16

// Version returns a text that changes with the content of a definition, or "" if the definition does not exist.
func (v *View) Version(r Ref) string {
	content := v.contentOf(r)
	if content == nil {
		return ""
	}

	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:versionBytes])
}

// contentOf returns nil for a missing definition. IfVersion compares the hashes on every replica, so a change of these
// encodings needs a feature level.
func (v *View) contentOf(r Ref) (content []byte) {
	switch r.Kind {
	case RefUser:
		return encodeIfPresent(v.User(r.Name))
	case RefVHost:
		return encodeIfPresent(v.VHost(r.Name))
	case RefPermission:
		return encodeIfPresent(v.Permission(r.Name, r.VHost))
	case RefTopicPermissions:
		for p := range valuesOf(&v.topicPermissions, topicPermissionPrefix(r.Name, r.VHost)) {
			content = append(content, encodeRecord(p)...)
		}
	case RefPolicy:
		return encodeIfPresent(v.Policy(r.VHost, r.Name))
	case RefOperatorPolicy:
		return encodeIfPresent(v.OperatorPolicy(r.VHost, r.Name))
	case RefParameter:
		return encodeIfPresent(v.Parameter(r.VHost, r.Component, r.Name))
	case RefSetting:
		return encodeIfPresent(findRecord(v.settings, []byte(r.Name)))
	case RefQueue: // without durability, which a change commits before the arguments
		if q := v.Queue(r.VHost, r.Name); q != nil {
			return appendTable(numberKey(uint64(q.ID)), q.Args)
		}
	case RefExchange: // without its Version, which follows its bindings
		if x := v.Exchange(r.VHost, r.Name); x != nil {
			return appendPayload(nil, ExchangeDeclare{x.VHost, x.Name, x.Type, x.Durable, x.AutoDelete, x.Internal, x.Args})
		}
	}
	return content
}

func encodeIfPresent[T any, R recordOf[T]](r R) []byte {
	if r == nil {
		return nil
	}
	return encodeRecord(r)
}

// RefOf returns the definition that an operation writes, or the zero Ref.
func (v *View) RefOf(op Op) Ref {
	switch op := op.(type) {
	case UserPut:
		return Ref{Kind: RefUser, Name: op.Name}
	case UserPassword:
		return Ref{Kind: RefUser, Name: op.Name}
	case PasswordRotate:
		return Ref{Kind: RefUser, Name: op.Name}
	case UserDelete:
		return Ref{Kind: RefUser, Name: op.Name}
	case VHostPut:
		return Ref{Kind: RefVHost, Name: op.Name}
	case VHostDelete:
		return Ref{Kind: RefVHost, Name: op.Name}
	case PermissionSet:
		return Ref{Kind: RefPermission, VHost: op.VHost, Name: op.User}
	case PermissionClear:
		return Ref{Kind: RefPermission, VHost: op.VHost, Name: op.User}
	case TopicPermissionSet:
		return Ref{Kind: RefTopicPermissions, VHost: op.VHost, Name: op.User}
	case TopicPermissionClear:
		return Ref{Kind: RefTopicPermissions, VHost: op.VHost, Name: op.User}
	case PolicySet:
		return PolicyRef(op.VHost, op.Name, op.Operator)
	case PolicyClear:
		return PolicyRef(op.VHost, op.Name, op.Operator)
	case ParameterSet:
		return Ref{Kind: RefParameter, VHost: op.VHost, Component: op.Component, Name: op.Name}
	case ParameterClear:
		return Ref{Kind: RefParameter, VHost: op.VHost, Component: op.Component, Name: op.Name}
	case SettingPut:
		return Ref{Kind: RefSetting, Name: op.Name}
	case SettingDelete:
		return Ref{Kind: RefSetting, Name: op.Name}
	case QueueDeclare:
		return Ref{Kind: RefQueue, VHost: op.VHost, Name: op.Name}
	case QueueChange:
		if q := v.QueueByID(op.ID); q != nil {
			return Ref{Kind: RefQueue, VHost: q.VHost, Name: q.Name}
		}
	case ExchangeDeclare:
		return Ref{Kind: RefExchange, VHost: op.VHost, Name: op.Name}
	case ExchangeDeclareWithQueue:
		return v.RefOf(op.ExchangeDeclare)
	}
	return Ref{}
}

// IfVersion is a condition that guards the next Count operations. It fails with mq.ResourceLocked unless a definition has
// that View.Version. It reads only replicated state, so all replicas decide alike. It needs LevelConditions.
type IfVersion struct {
	Ref
	Version string
	Count   uint64
}

func (IfVersion) code() opcode           { return opIfVersion }
func (o IfVersion) guardedCount() uint64 { return o.Count }

func (o IfVersion) layout(c *fields.Codec) Op {
	c.Uint(&o.Kind)
	c.Text(&o.VHost, &o.Component, &o.Name, &o.Version)
	c.Uint(&o.Count)
	return o
}

// Check returns the error of the condition in v, or nil.
func (o IfVersion) Check(v *View) *mq.Error {
	if v.Version(o.Ref) == o.Version {
		return nil
	}
	return mq.Errorf(mq.ResourceLocked, "another request has changed '%s' meanwhile", o.Name)
}

func (s *State) ifVersion(op IfVersion) Result {
	v := s.View()
	s.view = nil // the entry has further operations
	return errResult(op.Check(v))
}
