package topology

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestSlowHashesAndRotationRequireLevel(t *testing.T) {
	f := newFixture(t)
	o := Operator{Catalog: f.catalog}
	slow := meta.Password{Hash: strings.Repeat("a", 64), Algorithm: meta.HashPBKDF2}
	ops := []meta.Op{
		meta.UserPut{Name: "ann", PasswordHash: slow.Hash, Algorithm: slow.Algorithm},
		meta.UserAdd{Name: "ann", PasswordHash: slow.Hash, Algorithm: slow.Algorithm},
		meta.UserPassword{Name: "ann", PasswordHash: slow.Hash, Algorithm: slow.Algorithm},
		meta.PasswordRotate{Name: "ann", PasswordHash: meta.HashPassword([4]byte{}, "a")},
		meta.OldPasswordPut{OldPassword: meta.OldPassword{User: "ann"}},
	}
	for level, want := range map[int]string{meta.LevelPasswords - 1: "until all nodes are upgraded", meta.LevelPasswords: ""} {
		if _, err := f.catalog.ProposeOnce(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)}); err != nil {
			t.Fatal(err)
		}
		for _, op := range ops {
			if err := o.CheckChange(op); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%T at level %d: %v", op, level, err)
			}
		}
	}
}

func TestUnknownHashAlgorithmRejected(t *testing.T) {
	o := Operator{Catalog: newFixture(t).catalog}
	if err := o.CheckChange(meta.UserPut{Name: "ann", PasswordHash: "aGFzaA==", Algorithm: "bcrypt"}); err == nil || !strings.Contains(err.Error(), "'bcrypt'; the supported algorithms are rabbit_") {
		t.Errorf("CheckChange = %v, want an error that lists the supported algorithms", err)
	}
	if err := o.CheckChange(meta.UserPut{Name: "ann", Algorithm: "bcrypt"}); err != nil {
		t.Errorf("user without a password: %v", err)
	}
}

// hookContext runs onDone when Done is called, which happens during a slow password check.
type hookContext struct {
	context.Context
	onDone func()
}

func (w hookContext) Done() <-chan struct{} {
	w.onDone()
	return w.Context.Done()
}

func TestLoginFailsIfPasswordChangesDuringCheck(t *testing.T) {
	p := meta.NewPassword(meta.HashPBKDF2, make([]byte, 16), "a")
	for name, change := range map[string]meta.Op{
		"nothing changed":      meta.UserTags{Name: "ann"},
		"another password":     meta.UserPassword{Name: "ann", PasswordHash: meta.HashPassword([4]byte{}, "b")},
		"the user was deleted": meta.UserDelete{Name: "ann"},
	} {
		f := newFixture(t)
		apply := func(op meta.Op) {
			if _, err := f.catalog.ProposeOnce(t.Context(), op); err != nil {
				t.Fatal(err)
			}
		}
		apply(meta.UserAdd{Name: "ann", PasswordHash: p.Hash, Algorithm: p.Algorithm})
		ctx := hookContext{t.Context(), func() { apply(change) }}
		_, err := Login(ctx, f.catalog, NewPasswordChecker(func() int64 { return 0 }), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "a"}, nil)
		if (err == nil) != (name == "nothing changed") {
			t.Errorf("%s: Login error = %v", name, err)
		}
	}
}
