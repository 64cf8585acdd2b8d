package tidy

import "testing"

func TestLongTests(t *testing.T) {
	const text = "package p\nfunc f() bool { return testing.Short() || command.Short != nil }"
	for path, want := range map[string][]string{"amqp/a_test.go": {"opt-in"}, "test/harness/a.go": {"opt-in"}, "internal/longtest/a.go": nil} {
		wantViolations(t, LongTests(parseFiles(t, path, text)), want...)
	}
}
