package meta

import (
	"fmt"

	"warren/internal/cow"
	"warren/mq"
)

// State is the replicated state machine. It is owned by one goroutine; what
// it hands out (View, records) may go anywhere.
type State struct {
	view *View     // of index, nil when something was applied since
	edit *cow.Edit // of what no View has yet

	index     uint64
	nowMs     int64
	clusterID string
	nodesUsed uint32

	vhosts         table[*VHost]
	users          table[*User]
	oldPasswords   table[*OldPassword] // by user
	permissions    table[*Permission]
	exchanges      table[*Exchange]
	queues         table[*Queue]
	queueIDs       numberedQueues
	internal       table[*Queue] // by the names of their exchanges
	queueGroups    numberedQueues
	leaving        numberedQueues // that are about to go to another group
	bindings       table[*Binding]
	bindingsTo     table[*Binding]
	nodes          table[*Node]
	incarnations   table[*nodeIncarnation]
	incarnationIDs table[*nodeIncarnation]
	groups         table[*Group]
	settings       table[*Setting]

	topicPermissions table[*TopicPermission]
	policies         table[*Policy]
	rankedPolicies   table[policyRanking] // the same, by vhost
	tracing          table[*Tracing]

	parameters table[*Parameter]
	links      table[*Link]

	reportsEdits bool

	// The rest is of the operation that is being applied.

	stamp            uint64 // index << 12 | number of the operation
	term             uint64 // of the entry
	incarnationBegun bool   // the entry has opened a run, and its index is taken
	author           string
	orphans          []*Exchange
	changes          []Change
}

// New returns the state before the first entry.
func New() *State {
	return &State{
		edit:           new(cow.Edit),
		vhosts:         newTable[*VHost](),
		users:          newTable[*User](),
		oldPasswords:   newTable[*OldPassword](),
		permissions:    newTable[*Permission](),
		exchanges:      newTable[*Exchange](),
		queues:         newTable[*Queue](),
		queueIDs:       newQueueSet(),
		internal:       newTable[*Queue](),
		queueGroups:    newQueueSet(),
		leaving:        newQueueSet(),
		bindings:       newTable[*Binding](),
		bindingsTo:     newTable[*Binding](),
		nodes:          newTable[*Node](),
		incarnations:   newTable[*nodeIncarnation](),
		incarnationIDs: newTable[*nodeIncarnation](),
		groups:         newTable[*Group](),
		settings:       newTable[*Setting](),

		topicPermissions: newTable[*TopicPermission](),
		policies:         newTable[*Policy](),
		rankedPolicies:   newTable[policyRanking](),
		tracing:          newTable[*Tracing](),

		parameters: newTable[*Parameter](),
		links:      newTable[*Link](),
	}
}

// View returns the state as of now. It costs a few words, however much
// metadata there is.
func (s *State) View() *View {
	if s.view == nil {
		s.edit = new(cow.Edit)
		s.view = &View{
			index: s.index, nowMs: s.nowMs, clusterID: s.clusterID, nodesUsed: s.nodesUsed,
			vhosts: s.vhosts.freeze(), users: s.users.freeze(), oldPasswords: s.oldPasswords.freeze(), permissions: s.permissions.freeze(),
			exchanges: s.exchanges.freeze(),
			queues:    s.queues.freeze(), queueIDs: s.queueIDs, queueGroups: s.queueGroups, leaving: s.leaving, internal: s.internal.freeze(),
			bindings: s.bindings.freeze(), bindingsTo: s.bindingsTo.freeze(),
			nodes: s.nodes.freeze(), incarnations: s.incarnations.freeze(), incarnationIDs: s.incarnationIDs.freeze(),
			groups: s.groups.freeze(), settings: s.settings.freeze(),
			topicPermissions: s.topicPermissions.freeze(), policies: s.policies.freeze(), rankedPolicies: s.rankedPolicies.freeze(), tracing: s.tracing.freeze(),
			parameters: s.parameters.freeze(), links: s.links.freeze(),
		}
	}
	return s.view
}

// Apply applies the entry at index, which was appended in term, and returns a
// result for each of its operations and what running parts of the node must
// hear of. An error means bytes that no version of this package wrote, or an
// entry that was applied before; nothing was changed and the caller must stop.
//
// An entry that was decided in another term than it was appended in changes
// nothing, and all its operations answer ErrStale. That is safe because the
// log alone says which terms these are, so that all nodes agree; because
// nothing was promised to anybody before this answer; and because a decision
// of another term may rest on a View that later entries have overtaken: a
// proposal can outlive the loss and the return of leadership in a queue.
func (s *State) Apply(index, term uint64, entry []byte) (results []Result, changes []Change, err error) {
	if index <= s.index {
		return nil, nil, fmt.Errorf("entry %d is applied after entry %d", index, s.index)
	}
	decided, nowMs, ops, err := parseEntry(entry)
	if err != nil {
		return nil, nil, fmt.Errorf("metadata entry %d: %w", index, err)
	}
	s.view = nil
	s.index = index
	results = make([]Result, len(ops))
	if decided != term {
		for i := range results {
			results[i].Stale = true
		}
		return results, nil, nil
	}
	s.nowMs = max(s.nowMs, nowMs)
	s.term, s.incarnationBegun = term, false
	s.changes = nil
	users := authors(ops)
	for i := 0; i < len(ops); i++ {
		s.stamp, s.author = index<<12|uint64(i), users[i]
		results[i] = s.apply(ops[i])
		s.deleteOrphans()
		if c, ok := ops[i].(condition); ok && results[i].Err != nil {
			for range min(c.guarded(), uint64(len(ops)-1-i)) {
				i++
				results[i] = results[i-1]
			}
		}
	}
	changes, s.changes = s.changes, nil
	return results, changes, nil
}

func (s *State) apply(op Op) Result {
	switch op := op.(type) {
	case ClusterInit:
		return s.clusterInit(op)
	case NodePut:
		return s.nodePut(op)
	case NodeRemove:
		return s.nodeRemove(op)
	case IncarnationBegin:
		return s.incarnationBegin(op)
	case IncarnationEnd:
		return s.incarnationEnd(op)
	case GroupSet:
		return s.groupSet(op)
	case StreamGroupAdd:
		return s.streamGroupAdd(op)
	case SettingPut:
		return s.settingPut(op)
	case SettingDelete:
		return s.settingDelete(op)
	case VHostPut:
		return s.vhostPut(op)
	case VHostDelete:
		return s.vhostDelete(op)
	case UserPut:
		return s.userPut(op)
	case UserDelete:
		return s.userDelete(op)
	case PermissionSet:
		return s.permissionSet(op)
	case PermissionClear:
		return s.permissionClear(op)
	case UserAdd:
		return s.userAdd(op)
	case UserPassword:
		return s.userPassword(op)
	case UserTags:
		return s.userTags(op)
	case PasswordRotate:
		return s.passwordRotate(op)
	case OldPasswordPut:
		return s.oldPasswordPut(op)
	case TopicPermissionSet:
		return s.topicPermissionSet(op)
	case TopicPermissionClear:
		return s.topicPermissionClear(op)
	case PolicySet:
		return s.policySet(op)
	case PolicyClear:
		return s.policyClear(op)
	case TracingSet:
		return s.tracingSet(op)
	case ExchangeDeclare:
		return s.exchangeDeclare(op)
	case ExchangeDeclareKeeping:
		return s.exchangeDeclareWithQueue(op)
	case ExchangeDelete:
		return s.exchangeDelete(op)
	case QueueDeclare:
		return s.queueDeclare(op)
	case QueueDelete:
		return s.queueDelete(op)
	case QueueLeave:
		return s.queueLeave(op)
	case QueueLeaveIf:
		return s.queueLeaveIf(op)
	case QueueDeleteIf:
		return s.queueDeleteIf(op)
	case QueueRedeclare:
		return s.queueRedeclare(op)
	case IfNamesFree:
		return s.ifNamesFree(op)
	case IfSameExchange:
		return s.ifSameExchange(op)
	case QueueRegroup:
		return s.queueRelocate(op)
	case Bind:
		return s.bind(&op.Binding)
	case Unbind:
		return s.unbind(&op.Binding)
	case Attribution:
		return Result{}
	}
	return s.applyLinkOp(op)
}

func (s *State) emit(c Change) { s.changes = append(s.changes, c) }

// nameBytesMax is what a short string of AMQP holds; a longer name could not
// be used.
const nameBytesMax = 255

func checkName(kind, name string) *mq.Error {
	if len(name) > nameBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "%s name of %d bytes is longer than %d", kind, len(name), nameBytesMax)
	}
	return nil
}

func errResult(err *mq.Error) Result { return Result{Err: err} }
