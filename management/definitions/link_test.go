package definitions_test

import (
	"slices"
	"strings"
	"testing"

	"warren/management/definitions"
	"warren/management/managementtest"
)

const linksFile = `{
"parameters": [
	{"vhost": "/", "component": "shovel", "name": "s", "value": {"src-uri": "amqp://a"}},
	{"vhost": "/", "component": "federation-upstream", "name": "u", "value": {"uri": "amqp://a"}}],
"policies": [{"vhost": "/", "name": "p", "pattern": "x", "definition": {"federation-upstream": "u", "max-length": 1}}],
"queues": [{"vhost": "/", "name": "q"}]}`

func TestLinksImportedLast(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	p, err := definitions.Read([]byte(linksFile), n, "/")
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"Create: policy 'p' in vhost '/'", "Create: queue 'q' in vhost '/'", "Create: shovel 's' in vhost '/'", "Create: federation-upstream 'u' in vhost '/'"}
	if got := p.Changes(); !slices.Equal(got, want) || p.Skipped != nil {
		t.Errorf("planned %q, skipped %q", got, p.Skipped)
	}
}

func TestInvalidLinkFailsImportButNotStartup(t *testing.T) {
	n, file := &managementtest.Node{}, []byte(strings.Replace(linksFile, "src-uri", "invalid", 1))
	n.Bootstrap()
	if _, err := definitions.Read(file, n, "/"); err == nil || !strings.Contains(err.Error(), "shovel 's' in vhost '/': invalid: unknown key (line 3)") {
		t.Errorf("Read error = %v, want an unknown key in shovel 's' on line 3", err)
	}
	if p, err := definitions.ReadWith(file, n, definitions.Options{VHost: "/", SkipLinks: true}); err != nil || len(p.SkippedLinks) != 2 || p.NewLinks() != nil {
		t.Errorf("without links = %+v, %v; want 2 skipped links and no new ones", p, err)
	}
	if p, err := definitions.ReadBackup([]byte(linksFile), n, "/"); err != nil || p.NewLinks() != nil {
		t.Errorf("ReadBackup = %+v, %v; want no new links", p, err)
	}
	p, err := definitions.Import(t.Context(), n, file)
	if err != nil || len(p.Skipped) != 1 {
		t.Fatalf("Import at startup = %+v, %v; want one skipped entry", p, err)
	}
	if links := definitions.Links(n.View(), "/"); len(links) != 1 || links[0].Name != "u" {
		t.Errorf("imported %v, want only the upstream", links)
	}
}

func TestIneffectiveOptionIsRefusedOnlyInNewValue(t *testing.T) {
	n, file := &managementtest.Node{}, []byte(strings.ReplaceAll(linksFile, "amqp://a", "amqp://a?frame_max=1"))
	n.Bootstrap()
	set := func(host string) error {
		_, err := definitions.SetLink(n, nil, "/", "shovel", "s", `{"src-uri": "amqp://`+host+`?frame_max=1"}`)
		return err
	}
	if set("a") == nil {
		t.Error("a new value was accepted")
	}
	if _, err := definitions.Read(file, n, "/"); err != nil {
		t.Errorf("Read: %v", err)
	}
	if p, err := definitions.Import(t.Context(), n, file); err != nil || p.Skipped != nil {
		t.Fatalf("Import at startup = %+v, %v; want nothing skipped", p, err)
	}
	if err := set("a"); err != nil {
		t.Errorf("the unchanged value: %v", err)
	}
	if set("b") == nil {
		t.Error("a changed value was accepted")
	}
}
