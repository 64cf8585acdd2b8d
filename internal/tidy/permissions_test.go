package tidy

import "testing"

func TestPermissions(t *testing.T) {
	const text = importsMeta + `func f() { a.AllowTopic(v, "write", x, key) }`
	wantViolations(t, Permissions(parseFiles(t, "broker/admin/move/a.go", text)), "use broker/topology/permit")
	wantViolations(t, Permissions(parseFiles(t, "broker/topology/permit/a.go", text)))
}
