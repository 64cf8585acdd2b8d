package meta

import (
	"fmt"

	"warren/internal/cow"
	"warren/mq"
)

// State is the replicated state machine. It belongs to one goroutine. The Views and records that it returns
// are safe for concurrent use.
type State struct {
	view *View     // cached View at index; nil after Apply
	edit *cow.Edit // owns the tree nodes that no View shares yet

	index          uint64
	nowMs          int64
	clusterID      string
	lastNodeNumber uint32
	rulesIndex     uint64 // see View.RulesIndex
	revision       uint64 // see View.revision

	vhosts           table[*VHost]
	users            table[*User]
	oldPasswords     table[*OldPassword] // by user
	permissions      table[*Permission]
	exchanges        table[*Exchange]
	queues           table[*Queue]
	queueIDs         queueSet
	internalQueues   table[*Queue] // by exchange name
	compactedQueues  table[*Queue]
	queueGroups      queueSet
	relocatingQueues queueSet // queues with a pending relocation
	bindings         table[*Binding]
	bindingsByDest   table[*Binding]
	nodes            table[*Node]
	incarnations     table[*nodeIncarnation]
	incarnationIDs   table[*nodeIncarnation]
	groups           table[*Group]
	settings         table[*Setting]

	topicPermissions table[*TopicPermission]
	policies         table[*Policy]
	rankedPolicies   table[policyRanking] // by vhost, in matching order
	tracing          table[*Tracing]

	parameters table[*Parameter]
	links      table[*Link]

	trash      table[*TrashEntry]
	trashIndex table[*TrashEntry]

	reportsEdits bool

	// State of the operation being applied.

	opSerial             uint64 // index << 12 | number of the operation
	unusedSerial         uint64 // the entry's first serial that no operation or Reservation has
	term                 uint64 // the Raft term of the entry
	incarnationBegun     bool   // the entry's index is already in use as an incarnation ID
	previousIndex        uint64 // of the entry before
	hasOneOp             bool   // the entry has no other operation
	author               string
	autoDeleteCandidates []*Exchange
	recorder             *trashRecorder // nil unless the operation may leave an entry of the trash
	changes              []Change
}

// New returns the state before the first entry.
func New() *State {
	return &State{
		edit:             new(cow.Edit),
		vhosts:           newTable[*VHost](),
		users:            newTable[*User](),
		oldPasswords:     newTable[*OldPassword](),
		permissions:      newTable[*Permission](),
		exchanges:        newTable[*Exchange](),
		queues:           newTable[*Queue](),
		compactedQueues:  newTable[*Queue](),
		queueIDs:         newQueueSet(),
		internalQueues:   newTable[*Queue](),
		queueGroups:      newQueueSet(),
		relocatingQueues: newQueueSet(),
		bindings:         newTable[*Binding](),
		bindingsByDest:   newTable[*Binding](),
		nodes:            newTable[*Node](),
		incarnations:     newTable[*nodeIncarnation](),
		incarnationIDs:   newTable[*nodeIncarnation](),
		groups:           newTable[*Group](),
		settings:         newTable[*Setting](),

		topicPermissions: newTable[*TopicPermission](),
		policies:         newTable[*Policy](),
		rankedPolicies:   newTable[policyRanking](),
		tracing:          newTable[*Tracing](),

		parameters: newTable[*Parameter](),
		links:      newTable[*Link](),

		trash:      newTable[*TrashEntry](),
		trashIndex: newTable[*TrashEntry](),
	}
}

// View returns the current state. Its cost does not depend on the amount of metadata.
func (s *State) View() *View {
	if s.view == nil {
		s.edit = new(cow.Edit)
		s.view = &View{
			index: s.index, nowMs: s.nowMs, clusterID: s.clusterID, lastNodeNumber: s.lastNodeNumber, rulesIndex: s.rulesIndex, revision: s.revision,
			vhosts: s.vhosts.freeze(), users: s.users.freeze(), oldPasswords: s.oldPasswords.freeze(), permissions: s.permissions.freeze(),
			exchanges: s.exchanges.freeze(),
			queues:    s.queues.freeze(), queueIDs: s.queueIDs, queueGroups: s.queueGroups, relocatingQueues: s.relocatingQueues, internalQueues: s.internalQueues.freeze(),
			compactedQueues: s.compactedQueues.freeze(),
			bindings:        s.bindings.freeze(), bindingsByDest: s.bindingsByDest.freeze(),
			nodes: s.nodes.freeze(), incarnations: s.incarnations.freeze(), incarnationIDs: s.incarnationIDs.freeze(),
			groups: s.groups.freeze(), settings: s.settings.freeze(), level: s.level(),
			topicPermissions: s.topicPermissions.freeze(), policies: s.policies.freeze(), rankedPolicies: s.rankedPolicies.freeze(), tracing: s.tracing.freeze(),
			parameters: s.parameters.freeze(), links: s.links.freeze(),
			trash: s.trash.freeze(), trashIndex: s.trashIndex.freeze(),
		}
	}
	return s.view
}

// Apply applies the entry at index, which was appended in term. It returns a result for each operation, and
// the changes that the node's other components must act on. An error means that the entry is malformed, in an
// unknown format or already applied. The state is then unchanged, and the caller must stop.
//
// An entry records the term in which the leader decided on its operations. If that is not term, the entry
// changes nothing and all results are Stale: the proposal was queued while its node lost and regained
// leadership, so it may be based on an outdated View. Rejecting it is safe, because both terms are in the
// log, so all nodes agree, and no client has had a reply yet.
func (s *State) Apply(index, term uint64, entry []byte) (results []Result, changes []Change, err error) {
	index += s.site().IndexOffset
	if index <= s.index {
		return nil, nil, fmt.Errorf("entry %d is applied after entry %d", index, s.index)
	}
	decidedTerm, nowMs, ops, err := parseEntry(entry)
	if err != nil {
		return nil, nil, fmt.Errorf("metadata entry %d: %w", index, err)
	}
	s.view = nil
	s.previousIndex, s.hasOneOp = s.index, len(ops) == 1
	s.index = index
	results = make([]Result, len(ops))
	if decidedTerm != term {
		for i := range results {
			results[i].Stale = true
		}
		return results, nil, nil
	}
	s.nowMs = max(s.nowMs, nowMs)
	s.term, s.incarnationBegun, s.unusedSerial = term, false, index<<12+uint64(len(ops))
	s.changes = nil
	s.advanceLineage(ops)
	users, unrecoverable := authorsOfOps(ops), findUnrecoverable(ops)
	var guard guard
	for i, op := range ops {
		if guard.skips() {
			results[i] = results[i-1]
			continue
		}

		s.opSerial, s.author = index<<12|uint64(i), users[i]
		results[i] = s.applyAndRecord(op, unrecoverable != nil && unrecoverable[i])
		guard.note(op, results[i].Err != nil)
	}
	changes, s.changes = s.changes, nil
	return results, changes, nil
}

// Index returns View.Index without creating a View.
func (s *State) Index() uint64 { return s.index }

func (s *State) apply(op Op) Result {
	if err := s.checkPassive(op); err != nil {
		return errResult(err)
	}
	if !keepsRules(op) {
		s.rulesIndex = s.index
	}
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
	case SiteChange:
		return s.siteChange(op)
	case NameBranch:
		return s.nameBranch(op)
	case Skip:
		return s.skip(op)
	case SiteStage:
		return s.siteStage(op)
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
	case ExchangeDeclareWithQueue:
		return s.exchangeDeclareWithQueue(op)
	case CompactedQueueDeclare:
		return s.compactedQueueDeclare(op)
	case ExchangeDelete:
		return s.exchangeDelete(op)
	case FanoutDeclare:
		return s.fanoutDeclare(op)
	case QueueDeclare:
		return s.queueDeclare(op, mq.QueueID(s.opSerial))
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
	case QueuePause:
		return s.queuePause(op)
	case QueueChange:
		return s.queueChange(op)
	case QueueAccept:
		return s.queueAccept(op)
	case QueueUseFormer:
		return s.queueUseFormer(op)
	case IfNamesFree:
		return s.ifNamesFree(op)
	case IfSameExchange:
		return s.ifSameExchange(op)
	case IfVersion:
		return s.ifVersion(op)
	case IfUninitialized:
		return s.ifUninitialized()
	case QueueRelocate:
		return s.queueRelocate(op)
	case Bind:
		return s.bind(&op.Binding)
	case Unbind:
		return s.unbind(&op.Binding)
	case Reserve:
		return s.reserve(op)
	case Release:
		return s.release(op)
	case TrashClaim:
		return s.trashClaim(op)
	case TrashUndo:
		return s.trashUndo(op)
	case TrashAddBindings:
		return s.trashAddBindings(op)
	case TrashStop:
		return s.trashStop(op)
	case TrashErase:
		return s.trashErase(op)
	case TrashRestoreStreams:
		return s.trashRestoreStreams(op)
	case TrashAmend:
		return s.trashAmend(op)
	case Attribution, Unrecoverable, Sequence:
		return Result{}
	}
	return s.applyLinkOp(op)
}

func (s *State) emit(c Change) { s.changes = append(s.changes, c) }

// nameBytesMax is the maximum length of an AMQP short string. Clients could not use a longer name.
const nameBytesMax = 255

func checkName(kind, name string) *mq.Error {
	if len(name) > nameBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "%s name of %d bytes is longer than %d", kind, len(name), nameBytesMax)
	}
	return nil
}

func errResult(err *mq.Error) Result { return Result{Err: err} }
