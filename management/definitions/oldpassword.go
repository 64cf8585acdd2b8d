package definitions

import (
	"fmt"
	"regexp"
	"strconv"
	"time"

	"warren/fsm/meta"
)

// OldPassword is one that lets a user in beside the present one, as definitions files and the HTTP
// API have it. RabbitMQ knows none, and leaves it out when it imports a user.
type OldPassword struct {
	PasswordHash string `json:"password_hash"`
	Algorithm    string `json:"hashing_algorithm"`
	Until        string `json:"until,omitempty"` // RFC 3339; until it is removed if empty
}

// OldPasswordOf is a user's, nil if there is none.
func OldPasswordOf(v *meta.View, user string) *OldPassword {
	p := v.OldPassword(user, time.Now().UnixMilli())
	if p == nil {
		return nil
	}
	return &OldPassword{PasswordHash: p.Hash, Algorithm: algorithmOrDefault(p.Password), Until: FormatUntil(p.UntilMs)}
}

// FormatUntil is when an old password ends, "" for never.
func FormatUntil(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

var daysPattern = regexp.MustCompile(`^([0-9]{1,5})d(.*)$`)

// ParseUntil reads for how long an old password counts: a time such as 7d or 1h30m, the moment of its
// end in RFC 3339, or forever, which is 0. It is whole seconds, as files have it.
func ParseUntil(text string, now time.Time) (ms int64, err error) {
	if text == "forever" {
		return 0, nil
	}
	end, err := time.Parse(time.RFC3339, text)
	if err != nil {
		rest, duration := text, time.Duration(0)
		if m := daysPattern.FindStringSubmatch(text); m != nil {
			n, _ := strconv.Atoi(m[1]) // at most five digits
			rest, duration = m[2], time.Duration(n)*24*time.Hour
		}
		if rest != "" || duration == 0 {
			more, err := time.ParseDuration(rest)
			if err != nil {
				return 0, fmt.Errorf("'%s' is neither a duration (12h, 7d), nor a time (2027-01-31T12:00:00Z), nor 'forever'", text)
			}
			duration += more
		}
		end = now.Add(duration)
	}
	if !end.After(now) {
		return 0, fmt.Errorf("'%s' is not in the future", text)
	}
	return end.Unix() * 1000, nil
}

// planOldPassword plans the old password of a user. again says that the user's present one changes, and
// with it the old one goes.
func (p *Plan) planOldPassword(r *record, user string, passwordChanged bool) {
	if !r.has("old_password") {
		return
	}
	nested := &record{line: r.line, fields: r.object("old_password"), faults: r.faults, what: "old password of " + r.what}
	op := meta.OldPasswordPut{OldPassword: meta.OldPassword{User: user}}
	if op.Hash = nested.requiredText("password_hash"); op.Hash == "" {
		return
	}
	op.Algorithm = p.algorithm(nested, op.Hash)
	if text := nested.text("until", ""); text != "" {
		end, err := time.Parse(time.RFC3339, text)
		if err != nil {
			nested.addTypeError("until", "a time such as 2027-01-31T12:00:00Z")
		}
		if op.UntilMs = end.UnixMilli(); !end.After(time.Now()) {
			return
		}
	}
	if passwordChanged || !p.view.Unchanged(op) {
		p.planAdminChange(r, nested.what, op)
	}
}
