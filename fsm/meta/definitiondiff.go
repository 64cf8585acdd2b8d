package meta

import (
	"bytes"
	"slices"
	"strings"

	"warren/internal/cow"
	"warren/internal/fields"
)

// The definitions are the records that a standby copies: all but those of nodes, groups, transient queues and
// the cluster's own settings. A list of changes has the form
//
//	{ u8 kind | bool deleted | uvarint len | record }*

// definitionKind is the table of a record. The values are stored in logs.
type definitionKind uint8

const (
	kindVHost definitionKind = iota
	kindUser
	kindOldPassword
	kindPermission
	kindTopicPermission
	kindPolicy
	kindTracing
	kindParameter
	kindLink
	kindSetting
	kindExchange
	kindQueue
	kindBinding
	kindTrash
)

// LinkFilePrefix is the prefix of the settings that allow links to use a file.
const LinkFilePrefix = "link_file:"

// DefinitionsDigestSetting identifies the definitions that were last imported at a start.
const DefinitionsDigestSetting = "definitions_digest"

func isCopiedSetting(name string) bool {
	if isForkSetting(name) || strings.HasPrefix(name, userNamePrefix) || strings.HasPrefix(name, formerTTLPrefix) || name == TrashRetentionSetting || name == clockAheadSetting {
		return true
	}
	if parameter, ok := GlobalParameterName(name); ok {
		return parameter != clusterNameParameter
	}
	return IsLimitsSetting(name) || strings.HasPrefix(name, LinkFilePrefix) || name == DefinitionsDigestSetting || name == lineageSetting
}

type definitionTable struct {
	kind  definitionKind
	items *cow.SetField[treeItem]
}

// definitionTables lists the tables, each after those that its records depend on.
func (v *View) definitionTables() []definitionTable {
	return []definitionTable{
		{kindVHost, &v.vhosts.items},
		{kindUser, &v.users.items},
		{kindOldPassword, &v.oldPasswords.items},
		{kindPermission, &v.permissions.items},
		{kindTopicPermission, &v.topicPermissions.items},
		{kindPolicy, &v.policies.items},
		{kindTracing, &v.tracing.items},
		{kindParameter, &v.parameters.items},
		{kindLink, &v.links.items},
		{kindSetting, &v.settings.items},
		{kindExchange, &v.exchanges.items},
		{kindQueue, &v.queues.items},
		{kindQueue, &v.internalQueues.items},
		{kindQueue, &v.compactedQueues.items},
		{kindBinding, &v.bindings.items},
		{kindTrash, &v.trash.items},
	}
}

// DefinitionChanges returns the changes that turn the definitions of one View into those of another. A nil
// from has no definitions. Tables that both Views share cost nothing.
func DefinitionChanges(from, to *View) []byte {
	if from == nil {
		from = New().View()
	}
	var deletions, puts, newlyDurable []byte
	oldTables := from.definitionTables()
	for i, table := range to.definitionTables() {
		eachDifference(oldTables[i].items, table.items, func(old, next any) {
			before, after := from.encodeDefinition(old), to.encodeDefinition(next)
			switch {
			case bytes.Equal(before, after):
			case after == nil:
				deletions = appendDefinition(deletions, table.kind, true, before)
			default:
				puts = appendDefinition(puts, table.kind, false, after)
			}

			if q, isQueue := old.(*Queue); isQueue && before == nil && after != nil {
				newlyDurable = to.appendBindingsTo(newlyDurable, q)
			}
		})
	}
	return slices.Concat(deletions, puts, newlyDurable)
}

// appendBindingsTo appends the bindings of a queue that was transient. Their records may not have changed, but were not copied.
func (v *View) appendBindingsTo(dst []byte, q *Queue) []byte {
	for b := range v.BindingsToQueue(q.VHost, q.Name) {
		dst = appendDefinition(dst, kindBinding, false, encodeRecord(b))
	}
	return dst
}

func appendDefinition(dst []byte, kind definitionKind, deleted bool, record []byte) []byte {
	return fields.AppendBytes(fields.AppendBool(append(dst, byte(kind)), deleted), record)
}

// eachDifference calls f for each key whose record is not the same in both trees. An absent record is nil.
func eachDifference(from, to *cow.SetField[treeItem], f func(old, next any)) {
	if cow.Of(from).Same(cow.Of(to)) {
		return
	}
	var runs [][]treeItem
	for run := range cow.Of(from).Runs {
		runs = append(runs, run)
	}
	takeOld := func() any {
		old := runs[0][0].value
		runs[0] = runs[0][1:]
		if len(runs[0]) == 0 {
			runs = runs[1:]
		}
		return old
	}
	for next := range cow.Of(to).All() {
		for len(runs) > 0 && bytes.Compare(runs[0][0].key, next.key) < 0 {
			f(takeOld(), nil)
		}
		var old any
		if len(runs) > 0 && bytes.Equal(runs[0][0].key, next.key) {
			old = takeOld()
		}
		if old != next.value {
			f(old, next.value)
		}
	}
	for len(runs) > 0 {
		f(takeOld(), nil)
	}
}

// encodeDefinition returns the part of a record that a standby copies, or nil if there is none.
func (v *View) encodeDefinition(value any) []byte {
	switch r := value.(type) {
	case nil:
		return nil
	case *Queue:
		if r.Owner != 0 {
			return nil
		}
		return fields.Encode(nil, r.definitionLayout)
	case *Binding:
		if !r.ToExchange && v.isTransientQueue(r.VHost, r.Destination) {
			return nil
		}
	case *Exchange:
		x := *r
		if x.Name != "" { // the default exchange's Version dates its vhost; see VHostIsNewer
			x.Version = 0
		}
		return encodeRecord(&x)
	case *Link:
		unassigned := *r
		unassigned.Owner = 0
		return encodeRecord(&unassigned)
	case *Setting:
		if !isCopiedSetting(r.Name) {
			return nil
		}
	}
	return encodeRecord(value.(record))
}

func (v *View) isTransientQueue(vhost, name string) bool {
	q := v.Queue(vhost, name)
	return q == nil || q.Owner != 0
}

// definitionLayout has all fields of a queue, of which a snapshot keeps some in tables of their own.
func (q *Queue) definitionLayout(c *fields.Codec) {
	q.layout(c)
	q.redeclaredLayout(c)
	q.pausedLayout(c)

	// Without former declarations, this is the form of the last release.
	if c.Follows(len(q.Former) > 0) {
		q.formerLayout(c)
	}
}
