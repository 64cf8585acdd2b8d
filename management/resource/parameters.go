package resource

import (
	"encoding/json"
	"errors"

	"warren/fsm/meta"
	"warren/management/column"
	"warren/management/definitions"
	"warren/mq"
)

func parameterRoutes() []route {
	return []route{
		{"GET /api/parameters", policymakers | vhostAdmins, func(q *request) (any, error) { return q.listParameters(q.vhostsForLevel(policymakers), "") }},
		{"GET /api/parameters/{component}", policymakers | vhostAdmins, func(q *request) (any, error) {
			return q.listParameters(q.vhostsForLevel(policymakers), q.PathValue("component"))
		}},
		{"GET /api/parameters/{component}/{vhost}", policymakers | vhostAdmins, func(q *request) (any, error) {
			return q.listParameters([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))}, q.PathValue("component"))
		}},
		{"GET /api/parameters/{component}/{vhost}/{name}", policymakers | vhostAdmins, showParameter},
		{"PUT /api/parameters/{component}/{vhost}/{name}", policymakers | vhostAdmins, putParameter},
		{"DELETE /api/parameters/{component}/{vhost}/{name}", policymakers | vhostAdmins, func(q *request) (any, error) {
			if p := linkParameterFromPath(q); p != nil {
				return q.commitRemoval(meta.ParameterClear{VHost: p.VHost, Component: p.Component, Name: p.Name})
			}
			return deleteLimitsParameter(q)
		}},
		{"GET /api/global-parameters", policymakers, listGlobalParameters},
		{"GET /api/global-parameters/{name}", policymakers, func(q *request) (any, error) {
			text, ok := q.view.Setting(meta.GlobalParameterSetting(q.PathValue("name")))
			if !ok {
				return nil, notFound()
			}
			return object{"name": q.PathValue("name"), "value": json.RawMessage(text)}, nil
		}},
		{"PUT /api/global-parameters/{name}", policymakers, withLoaded((*request).parseBody, putGlobalParameter)},
		{"DELETE /api/global-parameters/{name}", policymakers, func(q *request) (any, error) {
			return q.commitRemoval(meta.SettingDelete{Name: meta.GlobalParameterSetting(q.PathValue("name"))})
		}},
	}
}

// listParameters lists the parameters of a component. Parameters are link definitions, vhost limits and
// operator policies. The last two also have routes of their own.
func (q *request) listParameters(vhosts []*meta.VHost, component string) (any, error) {
	out := []object{}
	for _, h := range vhosts {
		text, ok := q.view.Setting(meta.VHostLimitsSetting(h.Name))
		if ok && (component == "" || component == definitions.LimitsComponent) {
			out = append(out, limitsParameterObject(h.Name, text))
		}
		for _, p := range definitions.Links(q.view.Unfiltered(), h.Name) {
			if component == "" || component == p.Component {
				out = append(out, linkParameterObject(p))
			}
		}
		if component != "" && component != definitions.PolicyComponent {
			continue
		}
		for p := range q.view.OperatorPolicies(h.Name) {
			out = append(out, policyParameterObject(p))
		}
	}
	return out, nil
}

func policyParameterObject(p *meta.Policy) object {
	value := column.Policies.Object(p)
	delete(value, "vhost")
	delete(value, "name")
	return object{"component": definitions.PolicyComponent, "vhost": p.VHost, "name": p.Name, "value": value}
}

func limitsParameterObject(vhost, text string) object {
	return object{"component": definitions.LimitsComponent, "vhost": vhost, "name": definitions.LimitsName, "value": json.RawMessage(text)}
}

func linkParameterObject(p *meta.Parameter) object {
	o := object{"component": p.Component, "vhost": p.VHost, "name": p.Name, "value": json.RawMessage(p.Value)}
	if p.User != "" {
		o["user"] = p.User
	}
	return o
}

// linkParameterFromPath returns the parameter of a link that the path names, or nil.
func linkParameterFromPath(q *request) *meta.Parameter {
	if !definitions.IsLink(q.PathValue("component")) {
		return nil
	}
	return q.view.Unfiltered().Parameter(q.PathValue("vhost"), q.PathValue("component"), q.PathValue("name"))
}

func putLink(q *request, b *definitions.Object) (any, error) {
	b.Require("value")
	if err := b.Err(); err != nil {
		return nil, err
	}
	op, err := definitions.SetLink(q.node.Metadata, &q.operator.User, q.PathValue("vhost"), q.PathValue("component"), q.PathValue("name"), b.JSON("value"))
	if mqErr, ok := errors.AsType[*mq.Error](err); ok && mqErr.Code == mq.AccessRefused {
		err = errors.Join(badRequest("Validation failed\n\n%s\n", mqErr.Text), err) // respond with RabbitMQ's status, and keep the refusal for the audit log
	}
	if err != nil {
		return nil, err
	}
	return q.commitChange(op, linkParameterFromPath(q) != nil)
}

func showParameter(q *request) (any, error) {
	if p := linkParameterFromPath(q); p != nil {
		return linkParameterObject(p), nil
	}
	if p := q.policyFromPath(true); p != nil && q.PathValue("component") == definitions.PolicyComponent {
		return policyParameterObject(p), nil
	}
	return showLimits(q)
}

func showLimits(q *request) (any, error) {
	text, ok := q.view.Setting(meta.VHostLimitsSetting(q.PathValue("vhost")))
	if !ok || q.PathValue("component") != definitions.LimitsComponent || q.PathValue("name") != definitions.LimitsName {
		return nil, notFound()
	}
	return limitsParameterObject(q.PathValue("vhost"), text), nil
}

func putParameter(q *request) (any, error) {
	if q.PathValue("component") != definitions.LimitsComponent {
		return withLoaded((*request).parseBody, putLink)(q)
	}
	if q.PathValue("name") != definitions.LimitsName {
		return nil, badRequest("Validation failed\n\nname not recognised: %s\n", q.PathValue("name"))
	}
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	b.Require("value")
	if err := b.Err(); err != nil {
		return nil, err
	}

	var given map[string]json.RawMessage
	if err := json.Unmarshal([]byte(b.JSON("value")), &given); err != nil {
		return nil, badRequest("Validation failed\n\n%v\n", err)
	}
	limits, value := map[string]int64{}, b.Object("value")
	for name := range given {
		limits[name] = value.Limit(name, name)
	}
	if err := b.Err(); err != nil {
		return nil, badRequest("Validation failed\n\n%v\n", err)
	}

	if err := q.protectQuota(limits); err != nil {
		return nil, err
	}

	_, existed := q.view.Setting(meta.VHostLimitsSetting(q.PathValue("vhost")))
	if _, err := q.putLimits(meta.VHostLimitsSetting(q.PathValue("vhost")), limits); err != nil || existed {
		return nil, err
	}
	return createdResponse{}, nil
}

// deleteLimitsParameter removes those limits of a vhost that the operator may change.
func deleteLimitsParameter(q *request) (any, error) {
	if _, err := showLimits(q); err != nil {
		return nil, err
	}

	setting, kept := meta.VHostLimitsSetting(q.PathValue("vhost")), map[string]int64{}
	if err := q.protectQuota(kept); err != nil {
		return nil, err
	}
	switch len(kept) {
	case 0:
		return q.commitRemoval(meta.SettingDelete{Name: setting})
	case len(q.storedLimits(setting)): // the quota is all that the request could remove
		return nil, quotaRefusal()
	}
	return q.putLimits(setting, kept)
}

// protectQuota lets only a vhost's administrators change its quota, which protects the other vhosts. For anyone else,
// it refuses new limits with another quota, and adds the current quota to limits that omit it.
func (q *request) protectQuota(limits map[string]int64) error {
	vhost := q.PathValue("vhost")
	if q.administers(vhost) {
		return nil
	}

	// q.view is older than the body, so a slow request could restore an earlier quota with it.
	quota, limited := q.node.Metadata.View().MaxBytes(vhost)
	given, isGiven := limits[meta.MaxBytesLimit]
	switch {
	case !isGiven && limited:
		limits[meta.MaxBytesLimit] = quota
	case limited && given != quota, !limited && isGiven && given >= 0:
		return quotaRefusal()
	}
	return nil
}

func quotaRefusal() error {
	return notAuthorised("only an administrator can change or remove the limit " + meta.MaxBytesLimit)
}

func listGlobalParameters(q *request) (any, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	out := []object{{"name": "internal_cluster_id", "value": st.ClusterID}}
	if _, isSet := q.view.ClusterName(); !isSet {
		out = append(out, object{"name": "cluster_name", "value": st.Cluster})
	}
	for s := range q.view.Settings() {
		if name, ok := meta.GlobalParameterName(s.Name); ok {
			out = append(out, object{"name": name, "value": json.RawMessage(s.Value)})
		}
	}
	return out, nil
}

func putGlobalParameter(q *request, b *definitions.Object) (any, error) {
	b.Require("value")
	if err := b.Err(); err != nil {
		return nil, err
	}
	name := meta.GlobalParameterSetting(q.PathValue("name"))
	_, existed := q.view.Setting(name)
	return q.commitChange(meta.SettingPut{Name: name, Value: b.JSON("value")}, existed)
}
