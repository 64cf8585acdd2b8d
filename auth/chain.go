// Package auth finds out who logs in, and who says what they may. It asks backends in turn:
// the cluster's own users, or others outside. It does not know what logs in, nor what for.
package auth

import (
	"context"
	"errors"
	"strings"
	"time"

	"warren/internal/safetext"
	"warren/mq"
)

// Backend knows users. Any goroutine may call it.
type Backend interface {
	// Login checks who somebody is. Who is refused gets an *mq.Error AccessRefused that says
	// why. Another error says that the backend cannot tell now.
	Login(ctx context.Context, c mq.Credentials) (mq.User, error)
	// Authorize is for who has logged in at another backend with c, and answers the user with
	// this one's tags and rights. Some servers want to see the password again for that.
	Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error)
}

// Step is a backend that is asked who a user is, and the one that says what the user may.
type Step struct {
	Name         string // for logs
	Authn, Authz Backend
}

// Chain asks each step in turn until one lets the user in.
type Chain []Step

// Login checks who somebody is. Its refusal says why each step has refused. One that does not
// answer leaves the others their share of the time.
func (c Chain) Login(ctx context.Context, creds mq.Credentials) (mq.User, error) {
	user, _, err := c.login(ctx, creds)
	return user, err
}

// login is Login. It also returns the error of a step that could not tell, if there was one.
func (c Chain) login(ctx context.Context, creds mq.Credentials) (_ mq.User, undecided, _ error) {
	var reasons []string
	var refused *mq.Error
	for i, s := range c {
		stepCtx, cancel := withStepTimeout(ctx, len(c)-i)
		user, err := s.login(stepCtx, creds)
		cancel()
		if err == nil {
			return user, nil, nil
		}
		if !errors.As(err, &refused) || refused.Code != mq.AccessRefused {
			undecided = err // the next one may know the user
			reasons = append(reasons, s.Name+": "+safetext.Redact(err.Error()))
			continue
		}
		reasons = append(reasons, s.Name+": "+safetext.Redact(refused.Why))
	}
	if errors.As(undecided, &refused) { // it is meant for clients, such as that the cluster has no majority
		return mq.User{}, undecided, undecided
	}
	if undecided != nil && len(c) == 1 {
		return mq.User{}, undecided, mq.Errorf(mq.InternalError, "the login could not be checked, see the broker's log").Because("%s", reasons[0])
	}
	refused = mq.LoginRefused(creds.Mechanism, strings.Join(reasons, "; "))
	refused.Undecided = undecided != nil
	return mq.User{}, undecided, refused
}

// withStepTimeout is for the first of some steps that are left. A tenth of the time is for the answer to the
// client.
func withStepTimeout(ctx context.Context, steps int) (context.Context, context.CancelFunc) {
	end, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(end)*9/10/time.Duration(steps))
}

func (s *Step) login(ctx context.Context, creds mq.Credentials) (mq.User, error) {
	user, err := s.Authn.Login(ctx, creds)
	if err == nil && s.Authz != s.Authn {
		user, err = s.Authz.Authorize(ctx, user, creds)
	}
	return user, err
}
