package management

import (
	"context"
	"net/http"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/resource"
	"warren/mq"
)

// userRequestKey marks the context of a request from a logged-in user, as opposed to the local CLI.
type userRequestKey struct{}

// restrictedMetadata is a Metadata that rejects changes which no user may make over HTTP. Routes, commands,
// imports and restores all change the metadata through it. The local CLI is exempt, like rabbitmqctl.
type restrictedMetadata struct {
	Metadata
	restrictions func() api.Restrictions
}

// Administer commits a change that the restrictions allow.
func (s restrictedMetadata) Administer(ctx context.Context, op meta.Op) (bool, error) {
	if err := s.checkAllowed(ctx, op); err != nil {
		return false, err
	}
	return s.Metadata.Administer(ctx, op)
}

// AdministerAll commits changes if the restrictions allow them all.
func (s restrictedMetadata) AdministerAll(ctx context.Context, ops []meta.Op) (int, error) {
	for _, op := range ops {
		if err := s.checkAllowed(ctx, op); err != nil {
			return 0, err
		}
	}
	return s.Metadata.AdministerAll(ctx, ops)
}

func (s restrictedMetadata) checkAllowed(ctx context.Context, op meta.Op) error {
	if ctx.Value(userRequestKey{}) == nil {
		return nil
	}
	if changesOperatorPolicy(op) && s.restrictions().NoOperatorPolicyChanges {
		return mq.Errorf(mq.PreconditionFailed, "management.restrictions.operator_policy_changes.disabled is set: to change operator policies, run warren ctl on a node")
	}
	if name, ok := changedUser(op); ok && resource.IsProtected(s.View(), name) {
		return mq.Errorf(mq.PreconditionFailed, "the user '%s' has the tag protected: to change this user, run warren ctl on a node", name)
	}
	return nil
}

func changesOperatorPolicy(op meta.Op) bool {
	switch op := op.(type) {
	case meta.PolicySet:
		return op.Operator
	case meta.PolicyClear:
		return op.Operator
	}
	return false
}

// changedUser returns the user whose passwords, tags or existence op changes.
func changedUser(op meta.Op) (name string, ok bool) {
	switch op := op.(type) {
	case meta.UserPut:
		return op.Name, true
	case meta.UserDelete:
		return op.Name, true
	case meta.UserPassword:
		return op.Name, true
	case meta.UserTags:
		return op.Name, true
	case meta.PasswordRotate:
		return op.Name, true
	case meta.OldPasswordPut:
		return op.User, true
	}
	return "", false
}

// withHeaders adds the configured headers to each response, and hides Allow if that is configured.
func (s *Server) withHeaders(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		restrictions := s.source.API.Restrictions()
		for name, value := range restrictions.Headers {
			w.Header().Set(name, value)
		}
		if restrictions.HideAllow {
			header := w.Header()
			w = &headerEditor{w, func(code int) {
				if code != http.StatusMethodNotAllowed { // a 405 response must have Allow (RFC 9110, section 15.5.6)
					header.Del("Allow")
				}
			}}
		}
		h.ServeHTTP(w, r)
	})
}
