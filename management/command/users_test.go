package command_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/management/managementtest"
)

func TestPasswordValidation(t *testing.T) {
	n := &managementtest.Node{PasswordConfig: definitions.Passwords{Algorithm: meta.HashSHA512, Validator: definitions.MinLength, BytesMin: 5}}
	n.Do(t, "add_user", "bob", "12345")
	for command, user := range map[string]string{"add_user": "eve", "change_password": "bob"} {
		if _, err := n.Execute(t.Context(), command, user, "1234"); err == nil {
			t.Errorf("%s accepted a short password", command)
		}
	}
	if u := n.View().User("bob"); !u.CheckPassword("12345") || u.Algorithm != meta.HashSHA512 || n.View().User("eve") != nil {
		t.Errorf("bob = %+v, want a SHA-512 password, and no user eve", u)
	}
	n.Do(t, "clear_password", "bob")
}

func TestChangePasswordKeepOld(t *testing.T) {
	n := &managementtest.Node{}
	n.Do(t, "add_user", "bob", "a")
	wantOldPasswords := func(want string) {
		t.Helper()
		got := ""
		for p := range n.View().OldPasswords(0) {
			got += fmt.Sprint(p.User, " ", p.UntilMs > 0, " ", p.Matches("a"))
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	rotatePassword := func(password, keepOld string) error {
		_, err := n.Execute(t.Context(), "change_password", "bob", password, "--keep-old="+keepOld)
		return err
	}
	if err := rotatePassword("b", "soon"); err == nil || !strings.Contains(err.Error(), "--keep-old: 'soon' is neither") {
		t.Errorf("error = %v, want an invalid --keep-old error", err)
	}
	wantOldPasswords("")
	if err := rotatePassword("b", "7d"); err != nil || !n.View().User("bob").CheckPassword("b") {
		t.Error(err)
	}
	wantOldPasswords("bob true true")
	if r := n.Do(t, "list_old_passwords"); len(r.Rows) != 1 || r.Rows[0]["user"] != "bob" || r.Rows[0]["until"] == "forever" {
		t.Errorf("list_old_passwords = %+v, want one row for bob with an expiry", r)
	}
	n.Do(t, "clear_old_password", "bob")
	wantOldPasswords("")
	if _, err := n.Execute(t.Context(), "clear_old_password", "bob"); err == nil || !strings.Contains(err.Error(), "has no old password") {
		t.Errorf("clear_old_password error = %v, want a missing old password error", err)
	}
	n.Do(t, "change_password", "bob", "a")
	if err := rotatePassword("b", "forever"); err != nil {
		t.Error(err)
	}
	wantOldPasswords("bob false true")
	n.Do(t, "change_password", "bob", "c")
	wantOldPasswords("")
}

func TestUserVHostAndPermissionCommands(t *testing.T) {
	n := &managementtest.Node{Tags: map[string][]string{"bob": nil}}
	n.Do(t, "add_user", "bob", "secret")
	if u := n.View().User("bob"); !u.CheckPassword("secret") {
		t.Error("add_user did not set the password")
	}
	n.Do(t, "change_password", "bob", "other")
	if u := n.View().User("bob"); !u.CheckPassword("other") {
		t.Error("change_password did not set the password")
	}
	n.Do(t, "clear_password", "bob")
	if u := n.View().User("bob"); u.CheckPassword("") || u.CheckPassword("other") {
		t.Error("a password is accepted after clear_password")
	}
	n.Do(t, "add_user", "eve", meta.HashPassword([4]byte{1}, "x"), "--pre-hashed-password=true")
	if !n.View().User("eve").CheckPassword("x") {
		t.Error("the pre-hashed password was hashed again")
	}
	n.Do(t, "set_user_tags", "bob", "management", "policymaker")
	n.Do(t, "add_vhost", "v", "--description=d", "--tags=a, b", "--default-queue-type=quorum")
	n.Do(t, "add_vhost", "v", "--description=again")
	n.Do(t, "set_permissions", "-p v", "bob", ".*", "^a", "")
	n.Do(t, "set_topic_permissions", "-p v", "bob", "amq.topic", "^w", "^r")
	if m := n.Do(t, "trace_on", "-p v").Message; m != "Trace enabled for vhost v" {
		t.Errorf("trace_on message = %q, want a confirmation", m)
	}
	if m := n.Do(t, "authenticate_user", "bob", "bob").Message; m != "Success" {
		t.Errorf("authenticate_user message = %q, want Success", m)
	}
	for _, c := range []struct {
		verb string
		args []string
		want string
	}{
		{"list_users", nil, `[{"tags":["management","policymaker"],"user":"bob"},{"tags":[],"user":"eve"},{"tags":["administrator"],"user":"guest"}]`},
		{"list_vhosts", []string{"name"}, `[{"default_queue_type":"","description":"","name":"/","protected_from_deletion":false,"tags":[],"tracing":false},{"default_queue_type":"quorum","description":"d","name":"v","protected_from_deletion":false,"tags":["a","b"],"tracing":true}]`},
		{"list_permissions", []string{"-p v"}, `[{"configure":".*","read":"","user":"bob","vhost":"v","write":"^a"}]`},
		{"list_user_permissions", []string{"bob"}, `[{"configure":".*","read":"","user":"bob","vhost":"v","write":"^a"}]`},
		{"list_topic_permissions", []string{"-p v"}, `[{"exchange":"amq.topic","read":"^r","user":"bob","vhost":"v","write":"^w"}]`},
		{"list_user_topic_permissions", []string{"bob"}, `[{"exchange":"amq.topic","read":"^r","user":"bob","vhost":"v","write":"^w"}]`},
	} {
		got, err := json.Marshal(n.Do(t, c.verb, c.args...).Rows)
		if err != nil || string(got) != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.verb, got, c.want)
		}
	}
	n.Do(t, "clear_topic_permissions", "-p v", "bob")
	n.Do(t, "clear_permissions", "-p v", "bob")
	n.Do(t, "trace_off", "-p v")
	n.Do(t, "delete_vhost", "v")
	n.Do(t, "delete_user", "bob")
	n.Do(t, "delete_user", "bob") // idempotent, as in RabbitMQ
	if v := n.View(); v.User("bob") != nil || v.VHost("v") != nil {
		t.Error("user bob or vhost v still exists")
	}
}
