package bench

import (
	"strings"
	"testing"
)

func TestMalformedURLErrorOmitsPassword(t *testing.T) {
	for _, urls := range []string{"amqp://u:hidden/x@host", "amqp://u:hidden,x@host", "amqp://host,amqp://u:hidden%@host"} {
		o := options{urls: urls}
		if err := o.validate(); err == nil || !strings.HasPrefix(err.Error(), "--url") || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", urls, err)
		}
	}
}
