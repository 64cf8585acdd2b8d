package resource

import (
	"cmp"

	"warren/internal/typed"
	"warren/management/api"
)

func mqttRoutes() []route {
	const sessions, retained = "/api/warren/mqtt/sessions/{vhost}", "/api/warren/mqtt/retained/{vhost}"
	return []route{
		{"GET " + sessions, monitors | vhostAdmins, withLoaded((*request).parseMQTTQuery, func(q *request, query api.MQTTQuery) (any, error) {
			return q.node.MQTT.Sessions(q.ctx, query)
		})},
		{"DELETE " + sessions + "/{client_id}", administrator | vhostAdmins, func(q *request) (any, error) {
			return nil, q.node.MQTT.DeleteSession(q.ctx, q.PathValue("vhost"), q.PathValue("client_id"))
		}},
		{"GET " + retained, operators, withLoaded((*request).parseMQTTQuery, func(q *request, query api.MQTTQuery) (any, error) {
			return q.node.MQTT.Retained(q.ctx, q.caller(), query)
		})},
		{"DELETE " + retained + "/{topic}", operators, func(q *request) (any, error) {
			found, err := q.node.MQTT.DeleteRetained(q.ctx, q.caller(), q.PathValue("vhost"), q.PathValue("topic"))
			if err == nil && !found {
				err = notFound()
			}
			return nil, err
		}},
	}
}

func (q *request) parseMQTTQuery() (api.MQTTQuery, error) {
	count, countErr := q.amountParam("count", typed.Count, browseCountDefault, browseCountMax)
	if countErr == nil && count == 0 {
		countErr = badRequest("count must be 1 or more")
	}
	truncate, truncateErr := q.amountParam("truncate", typed.Bytes, browsePayloadBytes, browsePayloadMax)
	params := q.URL.Query()
	return api.MQTTQuery{
		VHost: q.PathValue("vhost"), Filter: params.Get("filter"), From: params.Get("from"), Count: int(count), BodyBytes: int(truncate),
	}, cmp.Or(countErr, truncateErr)
}
