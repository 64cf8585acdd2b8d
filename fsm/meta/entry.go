package meta

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"warren/internal/fields"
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
	opIfVersion        opcode = 47
	opDeclareWithQueue opcode = 48
	opCompactedDeclare opcode = 49
	opFanoutDeclare    opcode = 50
	opSequence         opcode = 51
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
		payload = appendPayload(payload[:0], op)
		dst = append(dst, byte(op.code()))
		dst = fields.AppendUint(dst, uint64(len(payload)))
		dst = append(dst, payload...)
	}
	return dst
}

func appendPayload(dst []byte, op Op) []byte {
	return fields.Encode(dst, func(c *fields.Codec) { op.layout(c) })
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
		op := blankOp(code)
		if op == nil {
			return nil, fmt.Errorf("operation %d has unknown code %d", len(ops), code)
		}

		d := fields.Read(b[at : at+int(n)])
		d.Decode(func(c *fields.Codec) { op = op.layout(c) })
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
	d := fields.Read(b)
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

// blankOp returns the operation into which a payload is decoded, or nil for an unknown code.
func blankOp(code opcode) Op {
	switch code {
	case opClusterInit:
		return ClusterInit{}
	case opNodePut:
		return NodePut{}
	case opNodeRemove:
		return NodeRemove{}
	case opIncarnationBegin:
		return IncarnationBegin{}
	case opIncarnationEnd:
		return IncarnationEnd{}
	case opGroupSet:
		return GroupSet{}
	case opSettingPut:
		return SettingPut{}
	case opSettingDelete:
		return SettingDelete{}
	case opStreamGroupAdd:
		return StreamGroupAdd{}
	case opSiteChange:
		return SiteChange{}
	case opSiteStage:
		return SiteStage{}
	case opNameBranch:
		return NameBranch{}
	case opSkip:
		return Skip{}
	case opVHostPut:
		return VHostPut{}
	case opVHostDelete:
		return VHostDelete{}
	case opUserPut:
		return UserPut{}
	case opUserDelete:
		return UserDelete{}
	case opPermissionSet:
		return PermissionSet{}
	case opPermissionClear:
		return PermissionClear{}
	case opUserAdd:
		return UserAdd{}
	case opUserPassword:
		return UserPassword{}
	case opUserTags:
		return UserTags{}
	case opTopicSet:
		return TopicPermissionSet{}
	case opTopicClear:
		return TopicPermissionClear{}
	case opPolicySet:
		return PolicySet{}
	case opPolicyClear:
		return PolicyClear{}
	case opTracingSet:
		return TracingSet{}
	case opPasswordRotate:
		return PasswordRotate{}
	case opOldPasswordPut:
		return OldPasswordPut{}
	case opExchangeDeclare:
		return ExchangeDeclare{}
	case opExchangeDelete:
		return ExchangeDelete{}
	case opQueueDeclare:
		return QueueDeclare{}
	case opQueueDelete:
		return QueueDelete{}
	case opBind:
		return Bind{}
	case opUnbind:
		return Unbind{}
	case opQueueLeave:
		return QueueLeave{}
	case opQueueRelocate:
		return QueueRelocate{}
	case opQueueLeaveIf:
		return QueueLeaveIf{}
	case opQueueDeleteIf:
		return QueueDeleteIf{}
	case opQueueRedeclare:
		return QueueRedeclare{}
	case opDeleteRedeclared:
		return QueueDeleteIf{Redeclared: 1} // so that its layout has that field
	case opIfNamesFree:
		return IfNamesFree{}
	case opIfSameExchange:
		return IfSameExchange{}
	case opIfVersion:
		return IfVersion{}
	case opSequence:
		return Sequence{}
	case opIfUninitialized:
		return IfUninitialized{}
	case opDeclareWithQueue:
		return ExchangeDeclareWithQueue{}
	case opCompactedDeclare:
		return CompactedQueueDeclare{}
	case opFanoutDeclare:
		return FanoutDeclare{}
	case opQueuePause:
		return QueuePause{}
	case opReserve:
		return Reserve{}
	case opRelease:
		return Release{}
	case opQueueChange:
		return QueueChange{}
	case opQueueAccept:
		return QueueAccept{}
	case opQueueUseFormer:
		return QueueUseFormer{}
	case opParameterSet:
		return ParameterSet{}
	case opParameterClear:
		return ParameterClear{}
	case opParameterSwap:
		return ParameterSwap{}
	case opLinkAssign:
		return LinkAssign{}
	case opLinkSave:
		return LinkSave{}
	case opLinkFinish:
		return LinkFinish{}
	case opLinkDrop:
		return LinkDrop{}
	case opTrashClaim:
		return TrashClaim{}
	case opTrashUndo:
		return TrashUndo{}
	case opTrashErase:
		return TrashErase{}
	case opTrashAmend:
		return TrashAmend{}
	case opTrashStop:
		return TrashStop{}
	case opTrashStreams:
		return TrashRestoreStreams{}
	case opTrashBindings:
		return TrashAddBindings{}
	case opAttribution:
		return Attribution{}
	case opUnrecoverable:
		return Unrecoverable{}
	}
	return nil
}
