package meta

import (
	"bytes"
	"slices"
	"testing"

	"warren/mq"
)

// validHashes returns bob's valid password hashes at nowMs.
func (l *testLog) validHashes(nowMs int64) (hashes []string) {
	v := l.state.View()
	for _, p := range v.Passwords(v.User("bob"), nowMs) {
		hashes = append(hashes, p.Hash)
	}
	return hashes
}

func TestPasswordRotate(t *testing.T) {
	for name, c := range map[string]struct {
		op   Op
		want []string // the valid hashes at time 99, after op
	}{
		"other tags":                  {UserTags{Name: "bob", Tags: []string{"management"}}, []string{"b", "a"}},
		"the same user again":         {UserPut{Name: "bob", PasswordHash: "b"}, []string{"b", "a"}},
		"the same rotation again":     {PasswordRotate{Name: "bob", PasswordHash: "b", UntilMs: 100}, []string{"b", "a"}},
		"another rotation":            {PasswordRotate{Name: "bob", PasswordHash: "c"}, []string{"c", "b"}},
		"another password":            {UserPassword{Name: "bob", PasswordHash: "c"}, []string{"c"}},
		"another password by UserPut": {UserPut{Name: "bob", PasswordHash: "c"}, []string{"c"}},
		"no password":                 {UserPassword{Name: "bob"}, []string{""}},
		"old password removed":        {OldPasswordPut{OldPassword{User: "bob"}}, []string{"b"}},
		"prune at 99":                 {OldPasswordPut{OldPassword{User: "bob", UntilMs: 99}}, []string{"b", "a"}},
		"prune at 100":                {OldPasswordPut{OldPassword{User: "bob", UntilMs: 100}}, []string{"b"}},
		"old password replaced":       {OldPasswordPut{OldPassword{User: "bob", Password: Password{Hash: "x"}}}, []string{"b", "x"}},
	} {
		l := newLog(t)
		l.mustApply(UserAdd{Name: "bob", PasswordHash: "a"})
		l.mustApply(PasswordRotate{Name: "bob", PasswordHash: "b", UntilMs: 100})
		if got := l.validHashes(99); !slices.Equal(got, []string{"b", "a"}) {
			t.Errorf("valid hashes before expiry = %q, want [b a]", got)
		}
		if got := l.validHashes(100); !slices.Equal(got, []string{"b"}) {
			t.Errorf("valid hashes at expiry = %q, want [b]", got)
		}
		isNoOp := l.state.View().IsNoOp(c.op)
		before := l.state.View().OldPassword("bob", 99)
		l.mustApply(c.op)
		if got := l.validHashes(99); !slices.Equal(got, c.want) {
			t.Errorf("%s: valid hashes = %q, want %q", name, got, c.want)
		}
		if isNoOp && *before != *l.state.View().OldPassword("bob", 99) {
			t.Errorf("%s: IsNoOp = true, but the old password changed", name)
		}
	}
}

func TestUserDeleteRemovesOldPassword(t *testing.T) {
	l := newLog(t)
	l.mustApply(UserAdd{Name: "bob"})
	l.mustApply(PasswordRotate{Name: "bob", PasswordHash: "a"})
	if got := l.validHashes(0); !slices.Equal(got, []string{"a"}) {
		t.Errorf("hashes after rotating an empty password = %q, want [a]", got)
	}
	l.mustApply(PasswordRotate{Name: "bob", PasswordHash: "b"})
	l.mustApply(UserDelete{Name: "bob"})
	l.mustApply(UserAdd{Name: "bob", PasswordHash: "b"})
	if got := l.validHashes(0); !slices.Equal(got, []string{"b"}) {
		t.Errorf("hashes of the recreated user = %q, want [b]", got)
	}
	for _, op := range []Op{PasswordRotate{Name: "eve", PasswordHash: "x"}, OldPasswordPut{OldPassword{User: "eve", Password: Password{Hash: "x"}}}} {
		checkError(t, l.applyOne(op), mq.NotFound, `User "eve" does not exist`)
	}
}

func TestPruneOldPasswords(t *testing.T) {
	l := newLog(t)
	for name, untilMs := range map[string]int64{"ann": 50, "bob": 0, "cid": 51} {
		l.mustApply(UserAdd{Name: name, PasswordHash: "a"})
		l.mustApply(PasswordRotate{Name: name, PasswordHash: "b", UntilMs: untilMs})
	}
	ops := l.state.View().PruneOldPasswords(50)
	l.mustApply(PasswordRotate{Name: "ann", PasswordHash: "c", UntilMs: 90}) // a concurrent rotation
	for _, op := range ops {
		l.mustApply(op)
	}
	var remaining []string
	for p := range l.state.View().OldPasswords(0) {
		remaining = append(remaining, p.User+p.Hash)
	}
	if len(ops) != 1 || !slices.Equal(remaining, []string{"annb", "boba", "cida"}) {
		t.Errorf("prune operations = %v, remaining old passwords = %q; want one operation that removes nothing", ops, remaining)
	}
}

func TestOldPasswordsSurviveSnapshot(t *testing.T) {
	l := newLog(t)
	l.mustApply(UserAdd{Name: "bob", PasswordHash: "a"})
	l.mustApply(PasswordRotate{Name: "bob", PasswordHash: "b", UntilMs: 100})
	b := l.state.AppendTo(nil)
	restored := New()
	if err := restored.Restore(b); err != nil || !bytes.Equal(restored.AppendTo(nil), b) {
		t.Errorf("the snapshot does not round-trip: %v", err)
	}
	if p := restored.View().OldPassword("bob", 99); p == nil || *p != (OldPassword{"bob", Password{Hash: "a"}, 100}) {
		t.Errorf("restored old password = %+v, want hash a, valid until 100", p)
	}
}
