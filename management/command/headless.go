package command

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"time"
)

const (
	// headlessServiceVariable names the Kubernetes Service through which the pods find each other. It is a variable
	// because a chart may run an older image, whose command would refuse an option instead of waiting.
	headlessServiceVariable = "WARREN_HEADLESS_SERVICE"
	serviceLookupInterval   = time.Second
	serviceLookupTimeout    = 2 * time.Second
)

// headlessService notices the uninstallation of a cluster, after which no stopped pod returns. The Service publishes
// all pods, including the one that asks, so its name exists until it is deleted.
type headlessService struct {
	name       string // fully qualified; empty if there is no such Service
	lookUp     func(ctx context.Context, host string) ([]string, error)
	nextLookup time.Time
}

func ownHeadlessService() *headlessService {
	service := os.Getenv(headlessServiceVariable)
	if service == "" {
		return &headlessService{}
	}
	hosts, _ := os.ReadFile("/etc/hosts") // without it, the name stays empty
	resolver := &net.Resolver{PreferGo: true, StrictErrors: true}
	return &headlessService{name: qualifyService(string(hosts), service), lookUp: resolver.LookupHost}
}

// qualifyService takes a Service's domain from the pod's name in its hosts file. A short name would also be sent to
// resolvers outside Kubernetes, which may not respond.
func qualifyService(hosts, service string) string {
	for name := range strings.FieldsSeq(hosts) {
		_, domain, _ := strings.Cut(name, ".")
		if strings.HasPrefix(domain, service+".") {
			return strings.TrimSuffix(domain, ".") + "."
		}
	}
	return ""
}

// isDeleted reports whether DNS denies the Service's name. A failure of DNS proves nothing.
func (s *headlessService) isDeleted(ctx context.Context) bool {
	if s.name == "" || time.Now().Before(s.nextLookup) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, serviceLookupTimeout)
	defer cancel()
	_, err := s.lookUp(ctx, s.name)
	s.nextLookup = time.Now().Add(serviceLookupInterval)
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}
