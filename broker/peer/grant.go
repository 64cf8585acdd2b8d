package peer

import (
	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/mq"
)

// AppendGrant encodes a grant.
func AppendGrant(b []byte, g dispatch.Grant) []byte {
	b = fields.AppendUint(fields.AppendUint(b, g.Version), g.Limit)
	return fields.AppendBool(fields.AppendBool(b, g.Drain), g.Echo)
}

// ReadGrant decodes the output of AppendGrant.
func ReadGrant(p *fields.Reader) dispatch.Grant {
	return dispatch.Grant{Version: p.Uint(), Limit: p.Uint(), Drain: p.Bool(), Echo: p.Bool()}
}

// AppendGrantState encodes the consumer's grant and how much of it is used.
func (a *Attachment) AppendGrantState(b []byte) []byte {
	return fields.AppendUint(AppendGrant(b, a.Grant), a.Delivered)
}

// ReadGrantState decodes the output of AppendGrantState.
func (a *Attachment) ReadGrantState(p *fields.Reader) {
	a.Grant, a.Delivered = ReadGrant(p), p.Uint()
}

// GrantReport is the content of a FrameGrantReport, after the group and the term.
type GrantReport struct {
	dispatch.Report // without the incarnation
	Available       uint64
}

// Append encodes the report.
func (r *GrantReport) Append(b []byte) []byte {
	b = fields.AppendUint(fields.AppendUint(b, uint64(r.Consumer)), r.Version)
	b = fields.AppendBool(fields.AppendBool(b, r.Drained), r.Echoed)
	b = fields.AppendBool(fields.AppendBool(b, r.SingleActive), r.Active)
	return fields.AppendUint(b, r.Available)
}

// ReadGrantReport decodes the output of GrantReport.Append.
func ReadGrantReport(p *fields.Reader) (r GrantReport) {
	r.Consumer, r.Version = mq.ConsumerID(p.Uint()), p.Uint()
	r.Drained, r.Echoed, r.SingleActive, r.Active = p.Bool(), p.Bool(), p.Bool(), p.Bool()
	r.Available = p.Uint()
	return r
}
