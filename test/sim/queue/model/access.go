package model

import (
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkAccess checks each successful request of the restricted user against the user's credentials.
func (m *model) checkAccess() {
	for _, r := range m.Requests {
		if r.AcceptedAt != 0 {
			m.checkUserMove(r)
		}
		if r.Outcome != history.Done {
			continue
		}
		passwordMatches := func(s *ops.Step) bool { return s.Password == r.Password }
		switch r.Op {
		case ops.Login:
			if !m.password.mayMatch(r.Span, passwordMatches) || !m.permissions.mayExist(r.Span) {
				m.addViolation(Access, "the login at %v succeeded with a revoked password or permission", r.From)
			}
		case ops.HTTPLogin:
			if !m.password.mayMatch(r.Span, passwordMatches) || !m.tag.mayMatch(r.Span, func(s *ops.Step) bool { return s.Tag != "" }) {
				m.addViolation(Access, "the HTTP login at %v succeeded with a revoked password or tag", r.From)
			}
		case ops.DeclareQueue, ops.DeleteQueue, ops.Purge, ops.DeclareExchange, ops.DeleteExchange,
			ops.Bind, ops.Unbind, ops.Consume, ops.Get:
			if r.Channel.Restricted && r.Queue != ops.ReplyQueue && !m.mayBePermitted(m.permissionCheckSpan(r.Channel, r.Span)) {
				m.addViolation(Access, "%s at %v succeeded without permission", r.Op, r.From)
			}
		}
	}
	for _, message := range m.Messages {
		if message.Outcome != history.Done || !message.Channel.Restricted {
			continue
		}
		isTopic := !m.exchanges[message.Exchange].mayMatch(message.Span, func(x *ops.Step) bool { return x.Type != "topic" })
		during := m.permissionCheckSpan(message.Channel, message.Span)
		if !m.mayBePermitted(during) || isTopic && m.topicPermissions[message.Exchange].mustExist(during) {
			m.addViolation(Access, "message %d was confirmed without permission", message.ID)
		}
	}
}

// permissionCheckSpan returns the span in which the broker reads the permissions for a request.
func (m *model) permissionCheckSpan(ch *history.Channel, request span) span {
	if m.broker.CachesPermissions {
		request.From = ch.Opened
	}
	return request
}

func (m *model) mayBePermitted(during span) bool {
	return m.permissions.mayMatch(during, func(s *ops.Step) bool { return s.Pattern == ".*" })
}
