package meta

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"warren/internal/fields"
)

var errDefinitions = errors.New("the changes of the definitions are malformed")

// WithDefinitions returns the View that results from applying the output of DefinitionChanges to v, which may
// be nil.
func WithDefinitions(v *View, changes []byte) (*View, error) {
	s := New()
	if v != nil {
		s = stateFromView(v)
	}
	s.index++
	s.opSerial = s.index << 12
	err := s.changeDefinitions(changes)
	return s.View(), err
}

// changeDefinitions applies the output of DefinitionChanges. That lists every changed record, so no deletion
// cascades here.
func (s *State) changeDefinitions(changes []byte) error {
	if len(changes) == 0 {
		return nil
	}
	for p := fields.Read(changes); p.More(); {
		kind, deleted := definitionKind(p.Byte()), p.Bool()
		d := fields.Read(p.Bytes())
		s.changeDefinition(kind, &d, deleted)
		if d.Done() != nil {
			return errDefinitions
		}
	}
	s.autoDeleteCandidates = nil
	s.emit(PermissionsChanged{})
	s.emit(TracingChanged{})
	return nil
}

func (s *State) changeDefinition(kind definitionKind, d *fields.Reader, deleted bool) {
	switch kind {
	case kindVHost:
		r := decodeRecord[VHost](d)
		changeRecord(&s.vhosts, []byte(r.Name), r, deleted)
	case kindUser:
		s.changeUserDefinition(decodeRecord[User](d), deleted)
	case kindOldPassword:
		r := decodeRecord[OldPassword](d)
		changeRecord(&s.oldPasswords, []byte(r.User), r, deleted)
	case kindPermission:
		r := decodeRecord[Permission](d)
		changeRecord(&s.permissions, permissionKey(r.User, r.VHost), r, deleted)
	case kindTopicPermission:
		r := decodeRecord[TopicPermission](d)
		changeRecord(&s.topicPermissions, topicPermissionKey(r.User, r.VHost, r.Exchange), r, deleted)
	case kindPolicy:
		r := decodeRecord[Policy](d)
		if deleted {
			s.policyClear(PolicyClear{VHost: r.VHost, Name: r.Name, Operator: r.Operator})
		} else {
			s.policySet(PolicySet{*r})
		}
	case kindTracing:
		r := decodeRecord[Tracing](d)
		changeRecord(&s.tracing, []byte(r.VHost), r, deleted)
	case kindParameter:
		r := decodeRecord[Parameter](d)
		changeRecord(&s.parameters, r.key(), r, deleted)
	case kindLink:
		r := decodeRecord[Link](d)
		changeRecord(&s.links, r.ID.key(), r, deleted)
	case kindSetting:
		r := decodeRecord[Setting](d)
		if !isCopiedSetting(r.Name) {
			d.Fail()
			return
		}
		changeRecord(&s.settings, []byte(r.Name), r, deleted)
	case kindExchange:
		s.changeExchangeDefinition(decodeRecord[Exchange](d), deleted)
	case kindQueue:
		r := new(Queue)
		d.Decode(r.definitionLayout)
		s.changeQueueDefinition(r, deleted)
	case kindBinding:
		if deleted {
			s.unbind(decodeRecord[Binding](d))
		} else {
			s.bind(decodeRecord[Binding](d))
		}
	case kindTrash:
		s.changeTrashDefinition(decodeRecord[TrashEntry](d), deleted)
	default:
		d.Fail()
	}
}

// changeTrashDefinition first removes the entry with the ID, which has other queues if it is from another history.
func (s *State) changeTrashDefinition(e *TrashEntry, deleted bool) {
	if old := s.trashEntry(e.ID); old != nil {
		s.removeTrash(old)
	}
	if !deleted {
		s.putTrash(e)
	}
}

func changeRecord[T any](t *table[*T], key []byte, record *T, deleted bool) {
	if deleted {
		t.delete(key)
	} else {
		t.put(key, record)
	}
}

func (s *State) changeUserDefinition(u *User, deleted bool) {
	_, existed := s.users.get([]byte(u.Name))
	changeRecord(&s.users, []byte(u.Name), u, deleted)
	switch {
	case deleted:
		s.settingDelete(SettingDelete{Name: UserAbsentSetting(u.Name)})
		s.emit(UserDeleted{u.Name})
	case !existed: // the logins of an earlier user with this name stay invalid
		s.settingPut(SettingPut{Name: UserAbsentSetting(u.Name), Value: strconv.FormatUint(s.index-1, 10)})
	}
}

func (s *State) changeExchangeDefinition(x *Exchange, deleted bool) {
	key := nameKey(x.VHost, x.Name)
	if old, ok := s.exchanges.get(key); ok {
		x.bindings = old.bindings
	}
	x.Version = cmp.Or(x.Version, s.opSerial)
	x.setPolicies(s.policiesOf(x.VHost).match(ApplyToExchanges, x.Name))
	changeRecord(&s.exchanges, key, x, deleted)
}

// changeQueueDefinition replaces the queues with the name or the ID of q. Two names have one ID only when a
// cluster begins to follow another history.
func (s *State) changeQueueDefinition(q *Queue, deleted bool) {
	sameName, _ := s.nameTable(q).get(queueKey(q))
	isUpdate := !deleted && sameName != nil && sameName.ID == q.ID
	for _, old := range slices.Compact([]*Queue{sameName, s.queueByID(q.ID)}) {
		if old == nil {
			continue
		}
		s.unindexQueue(old)
		if !isUpdate {
			s.emit(QueueDeleted{old})
		}
	}
	if deleted {
		return
	}
	if q.Role == ClientQueue {
		q.setPolicies(s.policiesOf(q.VHost).match(KindOf(q.Args), q.Name))
	}
	s.indexQueue(q)
	if !isUpdate {
		s.emit(QueueCreated{q})
	}
}
