package resource

import (
	"encoding/json"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/definitions"
)

func limitRoutes() []route {
	return []route{
		{"GET /api/vhost-limits", anyVHost, func(q *request) (any, error) { return q.listVHostLimits(q.visibleVHosts()) }},
		{"GET /api/vhost-limits/{vhost}", anyVHost, func(q *request) (any, error) {
			return q.listVHostLimits([]*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
		}},
		{"PUT /api/vhost-limits/{vhost}/{limit}", administrator | vhostAdmins, func(q *request) (any, error) {
			return q.putLimit(meta.VHostLimitsSetting(q.PathValue("vhost")), definitions.VHostLimitNames())
		}},
		{"DELETE /api/vhost-limits/{vhost}/{limit}", administrator | vhostAdmins, func(q *request) (any, error) {
			return q.removeLimit(meta.VHostLimitsSetting(q.PathValue("vhost")))
		}},
		{"GET /api/user-limits", administrator, func(q *request) (any, error) {
			out := []object{}
			for u := range q.view.Users() {
				if l := q.storedLimits(meta.UserLimitsSetting(u.Name)); len(l) > 0 {
					out = append(out, object{"user": u.Name, "value": l})
				}
			}
			return out, nil
		}},
		{"GET /api/user-limits/{user}", administrator, func(q *request) (any, error) {
			if _, err := q.userFromPath(); err != nil {
				return nil, err
			}
			out := []object{}
			if l := q.storedLimits(meta.UserLimitsSetting(q.PathValue("user"))); len(l) > 0 {
				out = append(out, object{"user": q.PathValue("user"), "value": l})
			}
			return out, nil
		}},
		{"PUT /api/user-limits/{user}/{limit}", administrator, func(q *request) (any, error) {
			if _, err := q.userFromPath(); err != nil {
				return nil, badRequest("no_such_user")
			}
			return q.putLimit(meta.UserLimitsSetting(q.PathValue("user")), definitions.UserLimitNames())
		}},
		{"DELETE /api/user-limits/{user}/{limit}", administrator, func(q *request) (any, error) {
			return q.removeLimit(meta.UserLimitsSetting(q.PathValue("user")))
		}},
	}
}

func (q *request) listVHostLimits(vhosts []*meta.VHost) (any, error) {
	out, used := []object{}, q.node.Doctor.QuotaUse(q.view)
	for _, h := range vhosts {
		limits := q.storedLimits(meta.VHostLimitsSetting(h.Name))
		if len(limits) == 0 {
			continue
		}

		o := object{"vhost": h.Name, "value": limits}
		if bytes, known := used[h.Name]; known {
			o["used_bytes"] = bytes
		}
		out = append(out, o)
	}
	return out, nil
}

func (q *request) storedLimits(setting string) map[string]int64 {
	out := map[string]int64{}
	if text, ok := q.view.Setting(setting); ok {
		_ = json.Unmarshal([]byte(text), &out) // written by PutLimits
	}
	return out
}

func (q *request) putLimits(setting string, limits map[string]int64) (any, error) {
	op, err := definitions.PutLimits(setting, limits)
	if err != nil {
		return nil, err
	}
	_, err = q.node.Metadata.Administer(q.ctx, op)
	return nil, err
}

func (q *request) putLimit(setting string, validNames []string) (any, error) {
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	b.Require("value")
	name := q.PathValue("limit")
	value := b.Limit("value", name)
	if err := b.Err(); err != nil {
		return nil, err
	}
	if !slices.Contains(validNames, name) {
		return nil, badRequest("Unrecognised limit name: %s. Valid names are: %s", name, strings.Join(validNames, ", "))
	}
	limits := q.storedLimits(setting)
	limits[name] = value
	return q.putLimits(setting, limits)
}

func (q *request) removeLimit(setting string) (any, error) {
	limits := q.storedLimits(setting)
	delete(limits, q.PathValue("limit"))
	if len(limits) == 0 {
		_, err := q.node.Metadata.Administer(q.ctx, meta.SettingDelete{Name: setting})
		return nil, err
	}
	_, err := q.putLimits(setting, limits)
	return nil, err
}
