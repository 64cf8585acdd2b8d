package pipe

import (
	"strings"
	"testing"
)

func TestInvalidUsageFailsBeforeConnecting(t *testing.T) {
	t.Setenv(urlVariable, "amqp://me:se/cret@host")
	for line, want := range map[string]string{
		"publish":                           "name a queue",
		"publish q two words":               "in quotes",
		"publish q body -f file":            "either a body or --file",
		"publish q --lines --json":          "either --lines or --json",
		"publish -e x k --declare":          "--declare needs",
		"publish q -H name:value":           "NAME=TEXT",
		"publish q -H n:=x":                 "--header n: invalid JSON",
		"publish q -p colour=red":           "no such property",
		"publish q --url=":                  "--url: the URI must begin",
		"publish q --url=amqp://":           "needs a host",
		"publish q":                         "AMQP_URL: the URI is malformed",
		"consume":                           "name one queue",
		"consume q --exchange=":             "needs a name",
		"consume -e x --declare":            "temporary queue",
		"consume -e x --offset first":       "temporary queue",
		"consume q --offset soon":           "2 hours ago",
		"consume q --count 0":               "at least 1",
		"consume q --timeout 0":             "positive",
		"consume q --prefetch 0":            "between 1 and",
		"consume q --json --raw":            "either --json or --raw",
		"consume q --declare --offset 1":    "needs a stream",
		"consume q --url=amqp://a:cret@h:x": "--url: the URI",
	} {
		args, c := strings.Fields(line), Publish()
		if args[0] == "consume" {
			c = Consume()
		}
		var out strings.Builder
		c.SetArgs(args[1:])
		c.SetOut(&out)
		c.SetErr(&out)
		if err := c.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(out.String(), "cret") {
			t.Errorf("%s: got %v, want %q and no password in:\n%s", line, err, want, &out)
		}
	}
}
