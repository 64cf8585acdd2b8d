package definitions_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"warren/management/definitions"
)

const sampleDefinitions = `{
	"users": [{"name": "ann"}], "vhosts": [{"name": "a"}, {"name": "b"}],
	"permissions": [{"user": "ann", "vhost": "a"}], "global_parameters": [{"name": "g"}],
	"parameters": [{"vhost": "a", "component": "vhost-limits", "name": "limits"}],
	"exchanges": [{"vhost": "a", "name": "x"}],
	"queues": [{"vhost": "a", "name": "q"}, {"vhost": "a", "name": "r"}, {"vhost": "b", "name": "q"}],
	"bindings": [{"vhost": "a", "source": "x", "destination": "q", "destination_type": "queue"},
		{"vhost": "a", "source": "amq.topic", "destination": "q", "destination_type": "queue"}]}`

// entryNames lists the entries of a piece: by name, permissions by user, bindings by source.
func entryNames(t *testing.T, p definitions.Piece) string {
	var sections map[string][]map[string]string
	if err := json.Unmarshal(p.File, &sections); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, entries := range sections {
		for _, e := range entries {
			switch {
			case e["source"] != "":
				names = append(names, e["source"]+">")
			case e["user"] != "":
				names = append(names, e["user"]+"!")
			default:
				names = append(names, e["name"])
			}
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestSplitIncludesDependencies(t *testing.T) {
	for name, c := range map[string]struct {
		vhost  *string
		queues []string
		want   string
	}{
		"all":    {nil, nil, "ann | a | b | a ann ann! | g | a x | a q | a r | b q | a q x x> | a amq.topic> q | a limits"},
		"vhost":  {new("b"), nil, "b | b q"},
		"queues": {new("a"), []string{"r", "q"}, "a r | a q x x> | a amq.topic> q"},
	} {
		pieces, err := definitions.Split([]byte(sampleDefinitions), 1, c.vhost, c.queues)
		var got []string
		for _, p := range pieces {
			got = append(got, entryNames(t, p))
		}
		if err != nil || strings.Join(got, " | ") != c.want {
			t.Errorf("%s: got %q, %v", name, strings.Join(got, " | "), err)
		}
	}
}

func TestSplitRejectsUnknownNames(t *testing.T) {
	for vhost, want := range map[string]string{"c": "it has no vhost 'c'", "b": "it has no queue 'r' in vhost 'b'"} {
		if _, err := definitions.Split([]byte(sampleDefinitions), 1, &vhost, []string{"r"}); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
