package wire

import "warren/mq"

// The class link is Warren's extension for links between clusters (ADR 0049). A peer may send its
// methods only if both peers have announced LinkCapability.

// LinkCapability is the extension's name in the capabilities of client and server.
const LinkCapability = "warren.links"

// EvidenceCapability is the capability of a server that accepts LinkMark.Evidence. It always accompanies
// LinkCapability, and the links of the last release send no evidence without it.
const EvidenceCapability = "warren.links.evidence"

// EncodingCapability is the capability of a peer that exchanges AMQP 1.0 messages without converting them (ADR 0082).
// If both peers have it, a content header may have the class ClassLink and NoProperties. The body is then a
// complete AMQP 1.0 message.
const EncodingCapability = "warren.links.amqp10"

// NoProperties is an empty list of properties.
const NoProperties = "\x00\x00"

// The ids of the class link, and of its methods that are sent for each message.
const (
	ClassLink      = 200
	MethodIdentity = 12
	MethodMark     = 22
)

// LinkIdentify asks the server to send a LinkIdentity before each basic.get-ok, and before each basic.deliver
// of consumers that start afterwards.
type LinkIdentify struct{ noArguments }

func (LinkIdentify) ID() (class, method uint16) { return ClassLink, 10 }

// LinkIdentifyOk is the response to link.identify.
type LinkIdentifyOk struct{ noArguments }

func (LinkIdentifyOk) ID() (class, method uint16) { return ClassLink, 11 }

// LinkIdentity identifies the message of the basic.deliver or basic.get-ok that follows it.
type LinkIdentity struct {
	Identity [16]byte
}

func (LinkIdentity) ID() (class, method uint16) { return ClassLink, MethodIdentity }

func (m *LinkIdentity) decode(d *decoder) { copy(m.Identity[:], d.take(len(m.Identity))) }

func (m LinkIdentity) append(dst []byte) []byte { return append(dst, m.Identity[:]...) }

// LinkDeduplicate sets the deduplication window (the namespace of keys) for the channel's later publishes;
// see mq.Claim.
type LinkDeduplicate struct {
	Window, Epoch, Run uint64
	Keys               uint32
}

func (LinkDeduplicate) ID() (class, method uint16) { return ClassLink, 20 }

func (m *LinkDeduplicate) decode(d *decoder) {
	m.Window, m.Epoch, m.Run, m.Keys = d.longlong(), d.longlong(), d.longlong(), d.long()
}

func (m LinkDeduplicate) append(dst []byte) []byte {
	return appendLong(appendLonglong(appendLonglong(appendLonglong(dst, m.Window), m.Epoch), m.Run), m.Keys)
}

// LinkDeduplicateOk is the response to link.deduplicate.
type LinkDeduplicateOk struct{ noArguments }

func (LinkDeduplicateOk) ID() (class, method uint16) { return ClassLink, 21 }

// evidenceBytes is the encoded size of an mq.Evidence.
const evidenceBytes = 9

// LinkMark sets the deduplication key and the target queue of the channel's next basic.publish; see mq.Mark.
type LinkMark struct {
	Key    [16]byte // zero for none
	Number uint64
	Queue  string // empty for a message that is routed
	// Evidence lets a queue detect that a cluster restored from a backup has reused Key. It is not encoded if
	// its Round is 0.
	Evidence mq.Evidence
}

func (LinkMark) ID() (class, method uint16) { return ClassLink, MethodMark }

func (m *LinkMark) decode(d *decoder) {
	copy(m.Key[:], d.take(len(m.Key)))
	m.Number, m.Queue = d.longlong(), d.shortstr()
	if len(d.b) >= evidenceBytes {
		m.Evidence = mq.Evidence{Round: d.long(), Checksum: d.long(), Fresh: d.octet()&1 != 0}
		if m.Evidence.Round == 0 {
			d.fail("the round is 0")
		}
	}
}

func (m LinkMark) append(dst []byte) []byte {
	dst = appendShortstr(appendLonglong(append(dst, m.Key[:]...), m.Number), m.Queue)
	if m.Evidence.Round == 0 {
		return dst
	}
	var fresh byte
	if m.Evidence.Fresh {
		fresh = 1
	}
	return append(appendLong(appendLong(dst, m.Evidence.Round), m.Evidence.Checksum), fresh)
}

// AppendIdentity appends a link.identity frame without allocating.
func AppendIdentity(dst []byte, channel uint16, identity [16]byte) []byte {
	return endFrame(LinkIdentity{identity}.append(beginMethod(dst, channel, ClassLink, MethodIdentity)), len(dst))
}

// AppendMark appends a link.mark frame without allocating.
func AppendMark(dst []byte, channel uint16, m LinkMark) []byte {
	return endFrame(m.append(beginMethod(dst, channel, ClassLink, MethodMark)), len(dst))
}
