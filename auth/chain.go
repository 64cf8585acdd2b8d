package auth

import (
	"context"
	"errors"
	"strings"
	"time"

	"warren/internal/safetext"
	"warren/mq"
)

// Backend authenticates and authorizes users. It must be safe for concurrent use.
type Backend interface {
	// Login authenticates a user. A refusal is an *mq.Error with the code AccessRefused and a reason. Any
	// other error means that the backend could not decide.
	Login(ctx context.Context, c mq.Credentials) (mq.User, error)
	// Authorize returns user with this backend's tags and rights. The user has already logged in at another
	// backend with c, which is passed because some servers require the password again.
	Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error)
}

// Step pairs an authentication backend with an authorization backend.
type Step struct {
	Name         string // for logs
	Authn, Authz Backend
}

// Chain tries each step in order until one accepts the user.
type Chain []Step

// Login authenticates a user. A refusal includes the reason of each step. The deadline is divided among the
// steps, so that an unresponsive backend does not starve the others.
func (c Chain) Login(ctx context.Context, creds mq.Credentials) (mq.User, error) {
	user, _, err := c.login(ctx, creds)
	return user, err
}

// login authenticates a user as Login does, and also returns the error of a backend that could not decide, if
// any.
func (c Chain) login(ctx context.Context, creds mq.Credentials) (_ mq.User, backendErr, _ error) {
	var reasons []string
	var mqErr *mq.Error
	for i, s := range c {
		stepCtx, cancel := withStepTimeout(ctx, len(c)-i)
		user, err := s.login(stepCtx, creds)
		cancel()
		if err == nil {
			return user, nil, nil
		}
		if !errors.As(err, &mqErr) || mqErr.Code != mq.AccessRefused {
			backendErr = err // the next step may know the user
			reasons = append(reasons, s.Name+": "+safetext.Redact(err.Error()))
			continue
		}
		reasons = append(reasons, s.Name+": "+safetext.Redact(mqErr.Why))
	}
	if errors.As(backendErr, &mqErr) { // an error meant for clients, such as a lost quorum
		return mq.User{}, backendErr, backendErr
	}
	if backendErr != nil && len(c) == 1 {
		return mq.User{}, backendErr, mq.Errorf(mq.InternalError, "the login could not be checked, see the broker's log").Because("%s", reasons[0])
	}
	mqErr = mq.LoginRefused(creds.Mechanism, strings.Join(reasons, "; "))
	mqErr.Undecided = backendErr != nil
	return mq.User{}, backendErr, mqErr
}

// withStepTimeout gives the next of the remaining steps an equal share of the time left. It reserves a tenth
// for the response to the client.
func withStepTimeout(ctx context.Context, steps int) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(deadline)*9/10/time.Duration(steps))
}

func (s *Step) login(ctx context.Context, creds mq.Credentials) (mq.User, error) {
	user, err := s.Authn.Login(ctx, creds)
	if err == nil && s.Authz != s.Authn {
		user, err = s.Authz.Authorize(ctx, user, creds)
	}
	return user, err
}
