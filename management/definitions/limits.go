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
func VHostLimitNames() []string { return []string{"max-connections", "max-queues", meta.MaxBytesLimit} }

// UserLimitNames returns the limits that a user can have.
func UserLimitNames() []string { return []string{"max-connections", "max-channels"} }

// PutLimits returns the operation that stores limits in a setting.
func PutLimits(setting string, limits map[string]int64) (meta.SettingPut, error) {
	b, err := json.Marshal(limits)
	return meta.SettingPut{Name: setting, Value: string(b)}, err
}

// ownLimitsField is the JSON key of the limits in a parameter of a file that only Warren has. RabbitMQ refuses a whole
// file if they are among the parameter's value. An import accepts them in both places.
const ownLimitsField = "warren_limits"

// exportLimits returns the parameter for the stored limits of a vhost.
func exportLimits(vhost, stored string) parameterDefinition {
	p := parameterDefinition{VHost: vhost, Component: LimitsComponent, Name: LimitsName, Value: json.RawMessage(stored)}

	var limits map[string]int64
	_ = json.Unmarshal([]byte(stored), &limits) // written by PutLimits
	if quota, ok := limits[meta.MaxBytesLimit]; ok {
		delete(limits, meta.MaxBytesLimit)
		p.Value, _ = json.Marshal(limits) // always encodable
		p.OwnLimits = map[string]int64{meta.MaxBytesLimit: quota}
	}
	return p
}
