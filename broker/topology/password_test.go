package topology

import (
	"context"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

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
