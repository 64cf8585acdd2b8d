package ldap

import (
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"warren/mq"
)

func TestLoginSkipsAServerThatHangs(t *testing.T) {
	d := startDirectory(t, nil, false)
	silent, err := net.Listen("tcp", net.JoinHostPort("127.0.0.2", strconv.Itoa(d.port))) // it never reads
	if err != nil {
		t.Skip(err)
	}
	defer silent.Close()
	b := d.newBackend(func(c *Config) { c.Servers, c.Timeout = []string{"127.0.0.2", d.host}, 2*time.Second })

	if _, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "ann-secret"}); err != nil {
		t.Fatal(describeError(err))
	}
	if got := b.serversInOrder(); got[0] != d.host {
		t.Errorf("the next login asks %v", got)
	}
}

func TestRangedAttributeIsReadToItsEnd(t *testing.T) {
	parts := map[string]map[string][]string{
		"member":           {"member": nil, "member;range=0-1": {"a", "b"}},
		"member;range=2-*": {"Member;Range=2-3": {"c", "d"}},
		"member;range=4-*": {"member;range=4-*": {"e"}},
	}
	env := queryEnv{search: func(dn string, _ int, _ string, attributes ...string) ([]*ldap.Entry, error) {
		return []*ldap.Entry{ldap.NewEntry(dn, parts[attributes[0]])}, nil
	}}
	if got, err := env.readAttribute("cn=g", "member"); err != nil || !slices.Equal(got, []string{"a", "b", "c", "d", "e"}) {
		t.Errorf("got %v, %v", got, err)
	}

	delete(parts, "member;range=4-*")
	if got, err := env.readAttribute("cn=g", "member"); err == nil {
		t.Errorf("got %v from a list that ends early", got)
	}
}
