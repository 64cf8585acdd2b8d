package api

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

func TestResolveNode(t *testing.T) {
	ownHost, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	// A member is NAME or NAME=ADDRESS, and the first one is local. An empty want means that none is found.
	for _, tt := range []struct{ name, members, want string }{
		{"rabbit@a", "warren@b warren@a", "warren@a"},
		{"rabbit@a", "warren@a rabbit@a", "rabbit@a"},
		{"rabbit@a", "a warren@a", "warren@a"},
		{"rabbit@a", "warren@a warren@a", "warren@a"},
		{"rabbit@a", "a.east a", "a"},
		{"rabbit@A.east.example", "warren@a", "warren@a"},
		{"rabbit@a", "rabbit@a.east", "rabbit@a.east"},
		{"rabbit@a", "warren@a.east warren@a.west", ""},
		{"rabbit@a.east", "warren@a.west", ""},
		{"rabbit@a.east:25673", "warren@a", ""},
		{"rabbit@a", "hare@a warren@ab", ""},
		{"hare@a", "warren@a", ""},
		{"rabbit@", "one", ""},
		{"rabbit@192.0.2.2", "one=192.0.2.1:1 two=192.0.2.2:1", "two"},
		{"rabbit@192", "one=192.0.2.1:1", ""},
		{"rabbit@" + ownHost, "one=192.0.2.1:1 two=192.0.2.2:1", "one"},
		{"rabbit@localhost", "one=192.0.2.1:1 two=192.0.2.2:1", "one"},
		{"rabbit@localhost", "one=192.0.2.1:1 two=192.0.2.1:2", ""},
		{"rabbit@localhost", "one", ""},
	} {
		var members []Member
		for text := range strings.FieldsSeq(tt.members) {
			name, address, _ := strings.Cut(text, "=")
			members = append(members, Member{ID: text, Name: name, Address: address})
		}
		if got, want := ResolveNode(tt.name, members, members[0].ID), cmp.Or(tt.want, tt.name); got != want {
			t.Errorf("%s among %s: got %s, want %s", tt.name, tt.members, got, want)
		}
	}
}

func TestNamesNodeKeepsTheOperatorsDomain(t *testing.T) {
	if NamesNode("rabbit@a.staging", "warren@a") || !NamesNode("rabbit@a", "warren@a.east") {
		t.Error("want a match only if the node's name has at least the operator's domain")
	}
}
