package meta

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"warren/internal/fields"
	"warren/mq"
)

// An entry of the metadata log:
//
//	u8 0xB6 | u8 version | uvarint decidedTerm | varint NowMs | ops until the end
//	op: u8 opcode | uvarint payload bytes | payload
const (
	entryMagic   = 0xB6
	entryVersion = 1
	// OpsMax is the maximum number of operations in an entry, because an mq.QueueID has 12 bits for the
	// operation's number.
	OpsMax = 1 << 12
)

type opcode uint8

// Opcodes are stored in logs. New ones may be added, but existing ones must not change.
const (
	opClusterInit      opcode = 1
	opNodePut          opcode = 2
	opNodeRemove       opcode = 3
	opIncarnationBegin opcode = 4
	opIncarnationEnd   opcode = 5
	opGroupSet         opcode = 6
	opSettingPut       opcode = 7
	opSettingDelete    opcode = 8
	opStreamGroupAdd   opcode = 9
	opSiteChange       opcode = 10
	opSiteStage        opcode = 11
	opNameBranch       opcode = 12
	opSkip             opcode = 13
	opVHostPut         opcode = 16
	opVHostDelete      opcode = 17
	opUserPut          opcode = 18
	opUserDelete       opcode = 19
	opPermissionSet    opcode = 20
	opPermissionClear  opcode = 21
	opUserAdd          opcode = 22
	opUserPassword     opcode = 23
	opUserTags         opcode = 24
	opTopicSet         opcode = 25
	opTopicClear       opcode = 26
	opPolicySet        opcode = 27
	opPolicyClear      opcode = 28
	opTracingSet       opcode = 29
	opPasswordRotate   opcode = 30
	opOldPasswordPut   opcode = 31
	opExchangeDeclare  opcode = 32
	opExchangeDelete   opcode = 33
	opQueueDeclare     opcode = 34
	opQueueDelete      opcode = 35
	opBind             opcode = 36
	opUnbind           opcode = 37
	opQueueLeave       opcode = 38
	opQueueRelocate    opcode = 39
	opQueueLeaveIf     opcode = 40
	opQueueDeleteIf    opcode = 41
	opQueueRedeclare   opcode = 42
	opDeleteRedeclared opcode = 43
	opIfNamesFree      opcode = 44
	opIfSameExchange   opcode = 45
	opIfUninitialized  opcode = 46
	opDeclareWithQueue opcode = 48
	opCompactedDeclare opcode = 49
	opFanoutDeclare    opcode = 50
	opQueuePause       opcode = 56
	opReserve          opcode = 57
	opRelease          opcode = 58
	opQueueChange      opcode = 59
	opQueueAccept      opcode = 60
	opQueueUseFormer   opcode = 61
	opParameterSet     opcode = 64
	opParameterClear   opcode = 65
	opParameterSwap    opcode = 66
	opLinkAssign       opcode = 67
	opLinkSave         opcode = 68
	opLinkFinish       opcode = 69
	opLinkDrop         opcode = 70
	opTrashClaim       opcode = 80
	opTrashUndo        opcode = 81
	opTrashErase       opcode = 82
	opTrashAmend       opcode = 83
	opTrashStop        opcode = 87
	opTrashStreams     opcode = 88
	opTrashBindings    opcode = 89
	opAttribution      opcode = 96
	opUnrecoverable    opcode = 97
)

func (ClusterInit) code() opcode          { return opClusterInit }
func (NodePut) code() opcode              { return opNodePut }
func (NodeRemove) code() opcode           { return opNodeRemove }
func (IncarnationBegin) code() opcode     { return opIncarnationBegin }
func (IncarnationEnd) code() opcode       { return opIncarnationEnd }
func (GroupSet) code() opcode             { return opGroupSet }
func (SettingPut) code() opcode           { return opSettingPut }
func (SettingDelete) code() opcode        { return opSettingDelete }
func (VHostPut) code() opcode             { return opVHostPut }
func (VHostDelete) code() opcode          { return opVHostDelete }
func (UserPut) code() opcode              { return opUserPut }
func (UserDelete) code() opcode           { return opUserDelete }
func (PermissionSet) code() opcode        { return opPermissionSet }
func (PermissionClear) code() opcode      { return opPermissionClear }
func (UserAdd) code() opcode              { return opUserAdd }
func (UserPassword) code() opcode         { return opUserPassword }
func (UserTags) code() opcode             { return opUserTags }
func (TopicPermissionSet) code() opcode   { return opTopicSet }
func (TopicPermissionClear) code() opcode { return opTopicClear }
func (PolicySet) code() opcode            { return opPolicySet }
func (PolicyClear) code() opcode          { return opPolicyClear }
func (TracingSet) code() opcode           { return opTracingSet }
func (ExchangeDeclare) code() opcode      { return opExchangeDeclare }
func (ExchangeDelete) code() opcode       { return opExchangeDelete }
func (QueueDeclare) code() opcode         { return opQueueDeclare }
func (QueueDelete) code() opcode          { return opQueueDelete }
func (Bind) code() opcode                 { return opBind }
func (Unbind) code() opcode               { return opUnbind }

func (ExchangeDeclareWithQueue) code() opcode { return opDeclareWithQueue }

// AppendOps appends operations without an entry header. A node sends this form to the leader, which adds its
// term.
func AppendOps(dst []byte, ops ...Op) []byte {
	var payload []byte
	for _, op := range ops {
		payload = op.appendTo(payload[:0])
		dst = append(dst, byte(op.code()))
		dst = fields.AppendUint(dst, uint64(len(payload)))
		dst = append(dst, payload...)
	}
	return dst
}

// ParseOps reads what AppendOps wrote. The leader uses it to validate a peer's operations before proposing
// them, so that the log stays readable.
func ParseOps(b []byte) ([]Op, error) { return parseOps(b, OpsMax) }

func parseOps(b []byte, limit int) ([]Op, error) {
	var ops []Op
	for len(b) > 0 {
		if len(ops) == limit {
			return nil, fmt.Errorf("more than %d operations in an entry", limit)
		}
		code := opcode(b[0])
		n, size := binary.Uvarint(b[1:])
		if size <= 0 || n > uint64(len(b)-1-size) {
			return nil, fmt.Errorf("operation %d with code %d is cut short", len(ops), code)
		}
		at := 1 + size
		d := decoder{fields.Read(b[at : at+int(n)])}
		op := d.op(code)
		if op == nil {
			return nil, fmt.Errorf("operation %d has unknown code %d", len(ops), code)
		}
		if d.Done() != nil {
			return nil, fmt.Errorf("operation %d with code %d is malformed", len(ops), code)
		}
		ops = append(ops, op)
		b = b[at+int(n):]
	}
	return ops, nil
}

// AppendEntry appends a log entry. term is the term of the leader that decided on the operations. nowMs is
// its clock, which the state machine only records. It panics on more than OpsMax operations.
func AppendEntry(dst []byte, term uint64, nowMs int64, ops ...Op) []byte {
	if len(ops) > OpsMax {
		panic(fmt.Sprintf("meta: %d operations in an entry, %d fit", len(ops), OpsMax))
	}
	dst = append(dst, entryMagic, entryVersion)
	dst = fields.AppendUint(dst, term)
	dst = binary.AppendVarint(dst, nowMs)
	return AppendOps(dst, ops...)
}

// OpsFinder returns a function that searches an entry for ops as a consecutive run. That function returns the
// index of the first operation, or -1.
func OpsFinder(ops []Op) func(entry []byte) int {
	parsed, _ := ParseOps(AppendOps(nil, ops...)) // normalize as the leader does: parsing sorts arguments
	want := AppendOps(nil, parsed...)
	return func(entry []byte) int {
		if len(want) == 0 || !bytes.Contains(entry, want) {
			return -1
		}
		// Every proposer of a batch may search it, so the operations are skipped and not decoded.
		d := fields.Read(entry)
		_, _, _, _ = d.Byte(), d.Byte(), d.Uint(), d.Int() // the header; see parseEntry
		for i := 0; d.More(); i++ {
			if bytes.HasPrefix(d.Rest(), want) {
				return i
			}
			_, _ = d.Byte(), d.Bytes()
		}
		return -1
	}
}

// parseEntry decodes a whole entry, so that a malformed one is never partly applied.
func parseEntry(b []byte) (term uint64, nowMs int64, ops []Op, err error) {
	d := decoder{fields.Read(b)}
	if magic, version := d.Byte(), d.Byte(); magic != entryMagic || version != entryVersion {
		return 0, 0, nil, fmt.Errorf("entry begins with %#x, version %d", magic, version)
	}
	term, nowMs = d.Uint(), d.Int()
	if d.Err() != nil {
		return 0, 0, nil, fmt.Errorf("entry of %d bytes is cut short", len(b))
	}
	ops, err = ParseOps(d.Rest())
	return term, nowMs, ops, err
}

func (d *decoder) op(code opcode) Op {
	switch code {
	case opClusterInit:
		return d.clusterInit()
	case opNodePut:
		return NodePut{ID: d.nodeID(), Name: d.Text(), Addr: d.Text()}
	case opNodeRemove:
		return NodeRemove{ID: d.nodeID()}
	case opIncarnationBegin:
		return IncarnationBegin{Node: d.nodeID()}
	case opIncarnationEnd:
		return IncarnationEnd{Incarnation: d.incarnationID()}
	case opGroupSet:
		return GroupSet(*d.group())
	case opFanoutDeclare:
		return FanoutDeclare{VHost: d.Text(), Exchange: d.Text(), Owner: d.incarnationID()}
	case opStreamGroupAdd:
		return StreamGroupAdd(*d.group())
	case opSiteChange:
		return SiteChange{Revision: d.Uint(), Role: SiteRole(d.Text()), Round: d.Uint(), Details: d.Text(), PrimaryIndex: d.Uint()}
	case opNameBranch:
		return NameBranch{Name: d.Uint()}
	case opSkip:
		return Skip{Known: d.Uint(), KnownRound: d.Uint()}
	case opSiteStage:
		return SiteStage{Revision: d.Uint(), Number: d.Uint(), Piece: d.Text()}
	case opSettingPut:
		return SettingPut(*d.setting())
	case opSettingDelete:
		return SettingDelete{Name: d.Text()}
	case opVHostPut:
		return VHostPut(*d.vhost())
	case opVHostDelete:
		return VHostDelete{Name: d.Text()}
	case opUserPut:
		return UserPut(*d.user())
	case opUserDelete:
		return UserDelete{Name: d.Text()}
	case opPermissionSet:
		return PermissionSet(*d.permission())
	case opPermissionClear:
		return PermissionClear{User: d.Text(), VHost: d.Text()}
	case opUserAdd:
		return UserAdd(*d.user())
	case opUserPassword:
		return UserPassword{Name: d.Text(), PasswordHash: d.Text(), Algorithm: d.Text()}
	case opUserTags:
		return UserTags{Name: d.Text(), Tags: d.stringList()}
	case opTopicSet:
		return TopicPermissionSet(*d.topicPermission())
	case opTopicClear:
		return d.topicPermissionClear()
	case opPolicySet:
		return PolicySet{*d.policy()}
	case opPolicyClear:
		return d.policyClear()
	case opTracingSet:
		return d.tracingSet()
	case opPasswordRotate:
		return d.passwordRotate()
	case opOldPasswordPut:
		return OldPasswordPut{*d.oldPassword()}
	case opExchangeDeclare:
		return d.exchangeDeclare()
	case opDeclareWithQueue:
		return d.exchangeDeclareWithQueue()
	case opCompactedDeclare:
		return CompactedQueueDeclare{VHost: d.Text(), Name: d.Text(), Group: mq.GroupID(d.Uint())}
	case opExchangeDelete:
		return d.exchangeDelete()
	case opQueueDeclare:
		return d.queueDeclare()
	case opQueueDelete:
		return QueueDelete{VHost: d.Text(), Name: d.Text(), IfID: d.queueID()}
	case opBind:
		return Bind{*d.binding()}
	case opQueueLeave:
		return QueueLeave{ID: d.queueID(), To: mq.GroupID(d.Uint())}
	case opQueueLeaveIf:
		return QueueLeaveIf{Expected: d.expectedLocation(), To: mq.GroupID(d.Uint())}
	case opQueueDeleteIf:
		return QueueDeleteIf{Expected: d.expectedLocation(), ExpiresMs: d.Int()}
	case opDeleteRedeclared:
		return QueueDeleteIf{Expected: d.expectedLocation(), ExpiresMs: d.Int(), Redeclared: d.Uint()}
	case opQueueRedeclare:
		return QueueRedeclare{ID: d.queueID()}
	case opQueuePause:
		return d.queuePause()
	case opQueueChange:
		return d.queueChange()
	case opQueueAccept:
		return QueueAccept{VHost: d.Text(), Name: d.Text(), Former: d.former()}
	case opQueueUseFormer:
		return QueueUseFormer{ID: d.queueID(), Durable: d.Bool(), Args: d.table(), AtMs: d.Int()}
	case opIfNamesFree:
		return IfNamesFree{VHost: d.Text(), Exchange: d.Text(), Queues: d.stringList(), Count: d.Uint()}
	case opIfSameExchange:
		return IfSameExchange{VHost: d.Text(), Name: d.Text(), Version: d.Uint(), Count: d.Uint()}
	case opIfUninitialized:
		return IfUninitialized{Count: d.Uint()}
	case opQueueRelocate:
		return d.queueRelocate()
	case opUnbind:
		return Unbind{*d.binding()}
	case opReserve:
		return Reserve{Owner: d.incarnationID(), Number: d.Uint()}
	case opRelease:
		return d.release()
	case opAttribution:
		return Attribution{User: d.Text(), Count: d.Uint()}
	case opUnrecoverable:
		return Unrecoverable{Count: d.Uint()}
	case opTrashClaim:
		return TrashClaim{ID: d.trashID(), Joins: d.Bool(), Count: d.Uint()}
	case opTrashUndo:
		return TrashUndo{ID: d.trashID(), To: d.Text()}
	case opTrashBindings:
		return d.trashAddBindings()
	case opTrashStop:
		return TrashStop{ID: d.trashID()}
	case opTrashErase:
		return TrashErase{ID: d.trashID(), KeepsOlderSets: d.Bool(), SparesUndo: d.Bool()}
	case opTrashStreams:
		return TrashRestoreStreams{ID: d.trashID()}
	case opTrashAmend:
		return TrashAmend{Queue: d.queueID(), Author: d.Text(), Erases: d.Bool()}
	}
	return d.linkOp(code)
}
