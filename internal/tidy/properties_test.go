package tidy

import "testing"

func TestStoredProperties(t *testing.T) {
	const text = "package p\nfunc f() { write(c.Properties()) }"
	for path, want := range map[string][]string{"amqp/a.go": {"reads stored properties"}, "amqp/a_test.go": nil, "mq/format/a.go": nil} {
		wantViolations(t, StoredProperties(parseFiles(t, path, text)), want...)
	}
}
