package tidy

import "testing"

func TestOnlyPackagePermitAssemblesTheCheckOfAPublish(t *testing.T) {
	const text = importsMeta + `func f() { a.AllowTopic(v, "write", x, key) }`
	wantFaults(t, Permissions(plant(t, "broker/move/a.go", text)), "use broker/permit")
	wantFaults(t, Permissions(plant(t, "broker/permit/a.go", text)))
}
