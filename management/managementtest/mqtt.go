package managementtest

import (
	"context"

	"warren/management/api"
)

// emptyMQTT implements api.MQTT without any session or retained message.
type emptyMQTT struct{}

func (emptyMQTT) Sessions(context.Context, api.MQTTQuery) (api.MQTTSessionPage, error) {
	return api.MQTTSessionPage{}, nil
}

func (emptyMQTT) Retained(context.Context, api.Caller, api.MQTTQuery) (api.RetainedPage, error) {
	return api.RetainedPage{}, nil
}

func (emptyMQTT) DeleteRetained(context.Context, api.Caller, string, string) (bool, error) {
	return false, nil
}

func (emptyMQTT) DeleteSession(context.Context, string, string) error            { return nil }
func (emptyMQTT) DeleteAllRetained(context.Context, string, string) (int, error) { return 0, nil }
