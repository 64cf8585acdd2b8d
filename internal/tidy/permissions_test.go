package tidy

import "testing"

func TestOnlyPackagePermitAssemblesTheCheckOfAPublish(t *testing.T) {
	const text = importsMeta + `func f() { a.AllowTopic(v, "write", x, key) }`
	wantFaults(t, Permissions(plant(t, "broker/admin/move/a.go", text)), "use broker/topology/permit")
	wantFaults(t, Permissions(plant(t, "broker/topology/permit/a.go", text)))
}
