package command

import (
	"context"
	"net"
	"testing"
)

func TestHeadlessServiceIsDeletedOnlyIfDNSDeniesIt(t *testing.T) {
	const pod = "127.0.0.1\tlocalhost\n10.0.0.5\twarren-0.warren-nodes.shop.svc.cluster.local\twarren-0\n"
	for name, c := range map[string]struct {
		hosts  string
		answer error
		want   bool
	}{
		"denied":         {pod, &net.DNSError{IsNotFound: true}, true},
		"present":        {pod, nil, false},
		"timeout":        {pod, &net.DNSError{IsTimeout: true}, false},
		"server failure": {pod, &net.DNSError{IsTemporary: true}, false},
		"not its pod":    {"10.0.0.5 a-0.a.shop.svc.cluster.local", &net.DNSError{IsNotFound: true}, false},
	} {
		s := headlessService{name: qualifyService(c.hosts, "warren-nodes")}
		s.lookUp = func(_ context.Context, host string) ([]string, error) {
			if host != "warren-nodes.shop.svc.cluster.local." {
				t.Errorf("%s: looked up %q", name, host)
			}
			return nil, c.answer
		}
		if got := s.isDeleted(t.Context()); got != c.want {
			t.Errorf("%s: deleted = %v, want %v", name, got, c.want)
		}
	}
}
