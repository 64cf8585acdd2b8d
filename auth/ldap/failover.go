package ldap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// avoidance is how long a server that has left a request unanswered is asked after the others.
const avoidance = time.Minute

// request is a bind, which a search may follow.
type request struct {
	id     identity
	rebind bool                // the directory checks the password even if the connection is already bound as id
	search *ldap.SearchRequest // may be nil
}

// response is the outcome of a request to one server.
type response struct {
	server       string
	entries      []*ldap.Entry
	err          error
	isUnanswered bool // the server is unreachable, silent or unavailable, so another one may do better
}

// ask returns the first answer of any server. It asks the next one when a server fails, or has used up its share of the
// time. It goes on waiting for that one too, so a directory that is only slow still has the whole time.
func (p *pool) ask(ctx context.Context, r request) ([]*ldap.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, p.config.Timeout)
	defer cancel()
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return nil, fmt.Errorf("all %d connections to the LDAP server are in use (auth_ldap.connection_pool_size)", cap(p.slots))
	}

	servers := p.serversInOrder()
	responses := make(chan response, len(servers))
	var errs []error
	for asked := 0; len(errs) < len(servers); {
		var patience <-chan time.Time
		if asked < len(servers) {
			server := servers[asked]
			go func() { responses <- p.send(ctx, server, r) }()
			patience = shareOfTime(ctx, len(servers)-asked)
			asked++
		}

		select {
		case outcome := <-responses:
			if !outcome.isUnanswered {
				p.prefer(outcome.server, servers)
				return outcome.entries, outcome.err
			}
			errs = append(errs, outcome.err)
		case <-patience:
		}
	}

	p.avoid(servers)
	return nil, errors.Join(errs...)
}

// shareOfTime returns a channel that fires when the first of some servers has had its share of the remaining time.
func shareOfTime(ctx context.Context, servers int) <-chan time.Time {
	deadline, _ := ctx.Deadline()
	return time.After(time.Until(deadline) / time.Duration(servers))
}

// serversInOrder returns the servers in their configured order, but those that have failed lately last.
func (p *pool) serversInOrder() []string {
	p.mu.Lock()
	defer p.mu.Unlock()

	var healthy, failed []string
	for _, server := range p.config.Servers {
		if time.Since(p.failedAt[server]) < avoidance {
			failed = append(failed, server)
		} else {
			healthy = append(healthy, server)
		}
	}
	return append(healthy, failed...)
}

// prefer records that a server has answered, and that those before it in a list have not.
func (p *pool) prefer(server string, servers []string) {
	p.avoid(servers[:slices.Index(servers, server)])

	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.failedAt, server)
}

// avoid records that servers have left a request unanswered. Each of their idle connections might time out too.
func (p *pool) avoid(servers []string) {
	for _, server := range servers {
		p.mu.Lock()
		p.failedAt[server] = time.Now()
		p.mu.Unlock()

		p.closeIdle(server)
	}
}
