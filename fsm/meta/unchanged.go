package meta

import "bytes"

// IsNoOp reports whether applying an administrative operation would leave the state unchanged. It returns
// false for an operation that would be refused.
func (v *View) IsNoOp(op Op) bool {
	switch op := op.(type) {
	case VHostPut:
		return sameEncoding(v.VHost(op.Name), op)
	case VHostDelete:
		return v.VHost(op.Name) == nil
	case UserPut:
		return sameEncoding(v.User(op.Name), op)
	case UserPassword:
		return v.isUserChangeNoOp(op.Name, func(u *User) { u.PasswordHash, u.Algorithm = op.PasswordHash, op.Algorithm })
	case OldPasswordPut:
		old := findRecord(v.oldPasswords, []byte(op.User))
		if op.Hash == "" {
			return old == nil || op.UntilMs != 0 && !old.expired(op.UntilMs)
		}
		return sameEncoding(old, op)
	case UserTags:
		return v.isUserChangeNoOp(op.Name, func(u *User) { u.Tags = op.Tags })
	case UserDelete:
		return v.User(op.Name) == nil
	case PermissionSet:
		return sameEncoding(v.Permission(op.User, op.VHost), op)
	case PermissionClear:
		return v.Permission(op.User, op.VHost) == nil
	case TopicPermissionSet:
		return sameEncoding(v.TopicPermission(op.User, op.VHost, op.Exchange), op)
	case TopicPermissionClear:
		if op.All {
			for range valuesOf(&v.topicPermissions, topicPermissionPrefix(op.User, op.VHost)) {
				return false
			}
			return true
		}
		return v.TopicPermission(op.User, op.VHost, op.Exchange) == nil
	case PolicySet:
		op.Definition = sortedArgs(op.Definition)
		return sameEncoding(findRecord(v.policies, policyKey(op.VHost, op.Operator, op.Name)), op)
	case PolicyClear:
		return findRecord(v.policies, policyKey(op.VHost, op.Operator, op.Name)) == nil
	case QueuePause:
		q := v.Queue(op.VHost, op.Name)
		return q != nil && !q.IsStream() && q.IsPaused() == op.Paused
	case TracingSet:
		return v.VHost(op.VHost) != nil && v.Tracing(op.VHost) == op.On
	case ParameterSet:
		return sameEncoding(v.Parameter(op.VHost, op.Component, op.Name), op)
	case ParameterClear:
		return v.Parameter(op.VHost, op.Component, op.Name) == nil
	case SettingPut:
		return sameEncoding(findRecord(v.settings, []byte(op.Name)), op)
	case SettingDelete:
		return findRecord(v.settings, []byte(op.Name)) == nil
	}
	return false
}

// sameEncoding reports whether a record, which may be nil, has the same encoding as op.
func sameEncoding[T any, R recordOf[T]](old R, op Op) bool {
	return old != nil && bytes.Equal(encodeRecord(old), appendPayload(nil, op))
}

func (v *View) isUserChangeNoOp(name string, change func(*User)) bool {
	old := v.User(name)
	if old == nil {
		return false
	}
	next := *old
	change(&next)
	return sameEncoding(old, UserPut(next))
}

// RulesIndex is equal for two Views of one node only if they differ at most in which queues and bindings exist, in the
// exchanges that were deleted with them, and in settings other than the feature level. Permissions, policies, and
// the arguments and locations of queues are then the same.
func (v *View) RulesIndex() uint64 { return v.rulesIndex }

// keepsRules reports whether RulesIndex may stay the same across op.
func keepsRules(op Op) bool {
	switch op := op.(type) {
	case QueueDeclare, QueueRedeclare, QueueDelete, QueueDeleteIf, Bind, Unbind, Reserve, Release, Attribution, SettingDelete, SiteStage:
		return true
	case Unrecoverable, TrashUndo, TrashAddBindings, TrashStop, TrashErase, TrashAmend, TrashRestoreStreams, QueueAccept, QueueUseFormer, IfVersion, Sequence:
		return true
	case SettingPut:
		return op.Name != LevelSetting
	}
	return false
}
