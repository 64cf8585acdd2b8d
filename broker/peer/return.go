package peer

import "warren/internal/fields"

// Return describes how a consumer returns messages.
type Return struct {
	Kind        byte   // FrameReturn or a variant of it, FrameFail or FrameUnsent
	Annotations []byte // see mq.Settlement
}

// returnAnnotated is set in the encoded Kind if annotations follow it.
const returnAnnotated = 0x80

// Append encodes the return for a FrameRelocated.
func (r Return) Append(b []byte) []byte {
	if len(r.Annotations) == 0 {
		return append(b, r.Kind)
	}
	return fields.AppendBytes(append(b, r.Kind|returnAnnotated), r.Annotations)
}

// ReadReturn decodes the output of Return.Append. The annotations are copied.
func ReadReturn(p *fields.Reader) Return {
	kind := p.Byte()
	if kind&returnAnnotated == 0 {
		return Return{Kind: kind}
	}
	return Return{kind &^ returnAnnotated, []byte(p.Text())}
}
