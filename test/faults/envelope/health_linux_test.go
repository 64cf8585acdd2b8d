package envelope

import "testing"

func TestAnIllNodeMustBeUnreadyOnlyBesideAHealthyOne(t *testing.T) {
	well := experience{newClient: served}
	blocking := experience{newClient: unconfirmed, blocked: true}
	refusing := experience{newClient: refused}
	for _, c := range []struct {
		nodes []experience
		want  answer // of the first
	}{
		{[]experience{well, blocking, well}, passes},
		{[]experience{blocking, well, well}, fails},
		{[]experience{refusing, blocking, well}, fails},
		{[]experience{blocking, blocking, blocking}, passes},
		{[]experience{refusing}, passes},
	} {
		got := wantReadiness(c.nodes[0], c.nodes)
		if got != c.want {
			t.Errorf("with %q, /readyz %s; want that it %s", c.nodes, got, c.want)
		}
	}
}
