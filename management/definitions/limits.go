package definitions

import (
	"encoding/json"

	"warren/fsm/meta"
)

// The parameter component and name under which RabbitMQ stores the limits of a vhost.
const (
	LimitsComponent = "vhost-limits"
	LimitsName      = "limits"
)

// VHostLimitNames returns the limits that a vhost can have.
func VHostLimitNames() []string { return []string{"max-connections", "max-queues"} }

// UserLimitNames returns the limits that a user can have.
func UserLimitNames() []string { return []string{"max-connections", "max-channels"} }

// PutLimits returns the operation that stores limits in a setting.
func PutLimits(setting string, limits map[string]int64) (meta.SettingPut, error) {
	b, err := json.Marshal(limits)
	return meta.SettingPut{Name: setting, Value: string(b)}, err
}
