package local

import "testing"

func TestPlanRejectsInvalidOptions(t *testing.T) {
	for _, o := range []Options{
		{Nodes: 0, BasePort: 5672}, {Nodes: 33, BasePort: 5672}, {Nodes: 3, BasePort: 0}, {Nodes: 3, BasePort: 45534}, {Nodes: 3, BasePort: 5672, STOMPPort: 65434},
		{Nodes: 3, BasePort: 5672, Zones: 4}, {Nodes: 5, BasePort: 5672, Replicas: 4},
	} {
		if _, err := Plan(o); err == nil {
			t.Errorf("Plan(%+v) succeeded, want an error", o)
		}
	}
	if _, err := Plan(Options{Nodes: 3, BasePort: 45533}); err != nil {
		t.Errorf("Plan with the highest valid base port: %v", err)
	}
}

func TestCommandLineShellQuoting(t *testing.T) {
	n, err := startProcess(Node{Name: "n", DataDir: t.TempDir(), args: []string{"it's", "plain", "$HOME x"}}, "true", make(chan *Process, 1))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := n.commandLine(), `true 'it'\''s' plain '$HOME x'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
