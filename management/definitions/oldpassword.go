package definitions

import (
	"errors"
	"time"

	"warren/fsm/meta"
	"warren/internal/timetext"
)

// OldPassword is a previous password that is still valid, in the format of definitions files and the HTTP
// API. RabbitMQ has no such field, and ignores it when it imports a user.
type OldPassword struct {
	PasswordHash string `json:"password_hash"`
	Algorithm    string `json:"hashing_algorithm"`
	Until        string `json:"until,omitempty"` // RFC 3339; empty means no expiry
}

// OldPasswordOf returns a user's old password, or nil.
func OldPasswordOf(v *meta.View, user string, nowMs int64) *OldPassword {
	p := v.OldPassword(user, nowMs)
	if p == nil {
		return nil
	}
	return &OldPassword{PasswordHash: p.Hash, Algorithm: algorithmOrDefault(p.Password), Until: FormatUntil(p.UntilMs)}
}

// storedOldPasswordOf includes a password that has just expired, and is not deleted yet. An import skips it.
func storedOldPasswordOf(v *meta.View, user string) *OldPassword { return OldPasswordOf(v, user, 0) }

// ParseKeepOld returns until when an old password stays valid, or 0 for ever. While the time is in doubt, a limit could
// end at once or far too late, so it is refused.
func ParseKeepOld(text string, c Cluster) (untilMs int64, err error) {
	untilMs, err = timetext.Expiry(text, c.Clock().Now())
	if untilMs != 0 && c.IsTimeInDoubt() {
		return 0, errors.New("the nodes' clocks disagree: synchronize them first, or keep the old password forever and revoke it later")
	}
	return untilMs, err
}

// FormatUntil formats the expiry of an old password; "" means never.
func FormatUntil(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

// planOldPassword plans the old password of a user. If passwordChanged is set, the import's password change
// deletes the stored old password, so the old password must be written again.
func (p *Plan) planOldPassword(r *record, user string, passwordChanged bool) {
	if !r.has("old_password") {
		return
	}
	nested := &record{line: r.line, fields: r.object("old_password"), errs: r.errs, description: "old password of " + r.description}
	op := meta.OldPasswordPut{OldPassword: meta.OldPassword{User: user}}
	if op.Hash = nested.requiredText("password_hash"); op.Hash == "" {
		return
	}
	op.Algorithm = p.readHashAlgorithm(nested, op.Hash)
	if text := nested.text("until", ""); text != "" {
		expiry, err := timetext.Moment(text, time.UTC)
		if err != nil {
			nested.addTypeError("until", "a time such as 2027-01-31T12:00:00Z")
		}
		if op.UntilMs = expiry.UnixMilli(); !expiry.After(p.cluster.Clock().Now()) {
			return
		}
	}
	if passwordChanged || !p.view.IsNoOp(op) {
		p.planAdminChange(r, nested.description, op)
	}
}
