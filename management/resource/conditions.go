package resource

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/internal/precondition"
	"warren/management/definitions"
	"warren/mq"
)

// A GET of a definition returns an ETag, and a change honours If-Match and If-None-Match. The headers are evaluated against
// the request's View. The change then carries the version that it has in that View into the metadata log, which refuses it
// if another change has come between.

// subject is the definition that a path names.
type subject struct {
	ref         meta.Ref
	description string
	limit       string // if set, the subject is only this limit of the setting
}

// subjectOf returns the definition that a route shows or changes, if it supports conditions.
func (q *request) subjectOf(rt *route) (_ subject, ok bool) {
	vhost, user, name := q.PathValue("vhost"), q.PathValue("user"), q.PathValue("name")
	inVHost := func(kind meta.RefKind, noun, name string) subject {
		return subject{ref: meta.Ref{Kind: kind, VHost: vhost, Name: name}, description: fmt.Sprintf("%s '%s' in vhost '%s'", noun, name, vhost)}
	}
	setting := func(name, description string) subject {
		return subject{meta.Ref{Kind: meta.RefSetting, Name: name}, description, q.PathValue("limit")}
	}

	switch method, path, _ := strings.Cut(rt.pattern, " "); path {
	case "/api/users/{user}", "/api/warren/users/{user}/password":
		return subject{ref: meta.Ref{Kind: meta.RefUser, Name: user}, description: "user '" + user + "'"}, true
	case "/api/vhosts/{vhost}":
		return subject{ref: meta.Ref{Kind: meta.RefVHost, Name: vhost}, description: "vhost '" + vhost + "'"}, true
	case "/api/permissions/{vhost}/{user}":
		return inVHost(meta.RefPermission, "the permission of user", user), true
	case "/api/topic-permissions/{vhost}/{user}", "/api/topic-permissions/{vhost}/{user}/{exchange}":
		return inVHost(meta.RefTopicPermissions, "a topic permission of user", user), true
	case "/api/policies/{vhost}/{name}":
		return inVHost(meta.RefPolicy, "policy", name), true
	case "/api/operator-policies/{vhost}/{name}":
		return inVHost(meta.RefOperatorPolicy, "operator policy", name), true
	case "/api/parameters/{component}/{vhost}/{name}":
		component := q.PathValue("component")
		if component == definitions.LimitsComponent {
			return setting(meta.VHostLimitsSetting(vhost), "a limit of vhost '"+vhost+"'"), true
		}
		s := inVHost(meta.RefParameter, component, name)
		s.ref.Component = component
		return s, definitions.IsLink(component)
	case "/api/global-parameters/{name}":
		return setting(meta.GlobalParameterSetting(name), "global parameter '"+name+"'"), true
	case "/api/vhost-limits/{vhost}/{limit}":
		return setting(meta.VHostLimitsSetting(vhost), fmt.Sprintf("the limit %s of vhost '%s'", q.PathValue("limit"), vhost)), true
	case "/api/user-limits/{user}/{limit}":
		return setting(meta.UserLimitsSetting(user), fmt.Sprintf("the limit %s of user '%s'", q.PathValue("limit"), user)), true
	case "/api/queues/{vhost}/{queue}", "/api/warren/queues/{vhost}/{queue}/change":
		return inVHost(meta.RefQueue, "queue", q.PathValue("queue")), method != http.MethodDelete
	case "/api/exchanges/{vhost}/{exchange}":
		return inVHost(meta.RefExchange, "exchange", q.exchangeName("exchange")), method != http.MethodDelete
	}
	return subject{}, false
}

// tagOf returns the ETag of a subject without its quotes, or "" if the subject does not exist. That of a limit is its value.
func (q *request) tagOf(s subject) string {
	if s.limit == "" {
		return q.view.Unfiltered().Version(s.ref)
	}

	value, exists := q.storedLimits(s.ref.Name)[s.limit]
	if !exists {
		return ""
	}
	return strconv.FormatInt(value, 10)
}

// isHidden reports whether the operator must not learn if a subject exists. The route then refuses the change.
func (q *request) isHidden(s subject) bool {
	switch s.ref.Kind {
	case meta.RefQueue:
		return !q.visibility().Queue(s.ref.VHost, s.ref.Name)
	case meta.RefExchange:
		return !q.visibility().Exchange(s.ref.VHost, s.ref.Name)
	}
	return false
}

// listsTag reports whether the values of a header select a tag. A proxy that compresses marks tags as weak, so those count.
func listsTag(values []string, tag string) bool {
	for listed := range strings.SplitSeq(strings.Join(values, ","), ",") {
		listed = strings.TrimPrefix(strings.TrimSpace(listed), "W/")
		if tag != "" && (listed == "*" || listed == `"`+tag+`"`) {
			return true
		}
	}
	return false
}

func preconditionFailed(reason string) error {
	return &httpError{http.StatusPreconditionFailed, "precondition_failed", reason}
}

// checkConditions evaluates the headers as RFC 9110 does, in section 13.2.2.
func checkConditions(header http.Header, s subject, tag string) error {
	ifMatch := header.Values("If-Match")
	switch {
	case ifMatch != nil && tag == "":
		return preconditionFailed(s.description + " does not exist any more")
	case ifMatch != nil && !listsTag(ifMatch, tag):
		return preconditionFailed(s.description + " has changed since it was read")
	case listsTag(header.Values("If-None-Match"), tag):
		return preconditionFailed(s.description + " already exists")
	}
	return nil
}

// handleWithConditions runs a route.
func (rt *route) handleWithConditions(q *request) (any, error) {
	s, hasSubject := q.subjectOf(rt)
	if isRead(q.Request) {
		v, err := rt.handle(q)
		if hasSubject && err == nil {
			q.respHeader.Set("ETag", `"`+q.tagOf(s)+`"`)
		}
		return v, err
	}

	switch isConditional := q.Header["If-Match"] != nil || q.Header["If-None-Match"] != nil; {
	case !isConditional, hasSubject && q.isHidden(s):
		return rt.handle(q)
	case !hasSubject: // the sender relies on the condition
		return nil, badRequest("this route supports neither If-Match nor If-None-Match")
	}

	if err := checkConditions(q.Header, s, q.tagOf(s)); err != nil {
		return nil, err
	}

	// The route derives further contexts from that of the request.
	version := q.view.Unfiltered().Version(s.ref)
	condition := meta.IfVersion{Ref: s.ref, Version: version}
	q.Request, q.ctx = q.WithContext(precondition.With(q.Context(), condition)), precondition.With(q.ctx, condition)

	v, err := rt.handle(q)
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.ResourceLocked && version != q.node.Metadata.View().Version(s.ref) {
		return nil, lostRace(s, version)
	}
	return v, err
}

func lostRace(s subject, version string) error {
	if version == "" && s.limit == "" {
		return preconditionFailed(s.description + " already exists")
	}
	return preconditionFailed(s.description + " has changed since it was read")
}
