package meta

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"strings"
)

// Vhost limits, user limits and global parameters are stored as settings with JSON values, which nodes of
// every feature level can read.
const (
	vhostLimitsPrefix      = "vhost-limits:"
	userLimitsPrefix       = "user-limits:"
	globalParameterPrefix  = "global-parameter:"
	maxConnections         = "max-connections"
	maxQueues, maxChannels = "max-queues", "max-channels"
)

// MaxBytesLimit is the name of a vhost's quota among its limits.
const MaxBytesLimit = "max-bytes"

// QuotaBytesMax is the largest quota. JSON numbers are exact up to it, and multiples of it do not overflow.
const QuotaBytesMax = 1 << 53

// VHostLimitsSetting returns the name of the setting for a vhost's limits.
func VHostLimitsSetting(vhost string) string { return vhostLimitsPrefix + vhost }

// UserLimitsSetting returns the name of the setting for a user's limits.
func UserLimitsSetting(user string) string { return userLimitsPrefix + user }

// GlobalParameterSetting returns the name of the setting for a global parameter.
func GlobalParameterSetting(name string) string { return globalParameterPrefix + name }

// IsLimitsSetting reports whether a setting holds the limits of a vhost or user.
func IsLimitsSetting(setting string) bool {
	return strings.HasPrefix(setting, vhostLimitsPrefix) || strings.HasPrefix(setting, userLimitsPrefix)
}

// GlobalParameterName is the inverse of GlobalParameterSetting. ok is false for any other setting.
func GlobalParameterName(setting string) (name string, ok bool) {
	return strings.CutPrefix(setting, globalParameterPrefix)
}

const restoringPrefix = "restoring:"

// RestoringSetting returns the name of the setting that exists while a backup restore creates a queue and its
// bindings. The vhost and queue names are hashed to limit the length of the result.
func RestoringSetting(vhost, queue string) string {
	return fmt.Sprintf("%s%x", restoringPrefix, sha256.Sum256(nameKey(vhost, queue)))
}

// IsRestoringSetting reports whether setting is a name returned by RestoringSetting.
func IsRestoringSetting(setting string) bool { return strings.HasPrefix(setting, restoringPrefix) }

// SessionKey is the setting that holds the signing key of operator sessions. It is neither a global parameter
// nor a limit, so listings and definition files omit it.
const SessionKey = "session_key"

// EndedSessionPrefix begins the settings that record the logouts of operators.
const EndedSessionPrefix = "ended_session:"

// IsSessionSetting reports whether a setting belongs to the sessions of operators.
func IsSessionSetting(setting string) bool {
	return setting == SessionKey || strings.HasPrefix(setting, EndedSessionPrefix)
}

// clusterNameParameter is the global parameter that holds the cluster's name, as in RabbitMQ.
const clusterNameParameter = "cluster_name"

// ClusterNameBytesMax is the maximum length of the cluster's name, which must fit in the first frame sent to
// a client.
const ClusterNameBytesMax = 128

// SetClusterName returns the operation that sets the cluster's name.
func SetClusterName(name string) (SettingPut, error) {
	b, err := json.Marshal(name)
	return SettingPut{Name: GlobalParameterSetting(clusterNameParameter), Value: string(b)}, err
}

// ClusterName returns the cluster's name. It returns false if the name is unset or invalid, since a global
// parameter may have any value.
func (v *View) ClusterName() (string, bool) {
	s, _ := v.Setting(GlobalParameterSetting(clusterNameParameter))
	var name string
	if err := json.Unmarshal([]byte(s), &name); err != nil {
		return "", false
	}
	return name, name != "" && len(name) <= ClusterNameBytesMax
}

// VHostConnectionLimit returns a vhost's connection limit, or false if there is none.
func (v *View) VHostConnectionLimit(vhost string) (int64, bool) {
	return v.lookUpLimit(VHostLimitsSetting(vhost), maxConnections)
}

// VHostQueueLimit returns a vhost's queue limit, or false if there is none.
func (v *View) VHostQueueLimit(vhost string) (int64, bool) {
	return v.lookUpLimit(VHostLimitsSetting(vhost), maxQueues)
}

// MaxBytes returns a vhost's quota for the bytes of its messages. It decodes the setting, so it is too slow to call
// for each message.
func (v *View) MaxBytes(vhost string) (bytes int64, limited bool) {
	s, _ := v.Setting(VHostLimitsSetting(vhost))
	return parseLimit(s, MaxBytesLimit, QuotaBytesMax)
}

// Quotas iterates by name over the vhosts that have a quota, with its bytes. It visits only vhosts that have limits.
func (v *View) Quotas() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for s := range valuesOf(&v.settings, []byte(vhostLimitsPrefix)) {
			bytes, limited := parseLimit(s.Value, MaxBytesLimit, QuotaBytesMax)
			if limited && !yield(strings.TrimPrefix(s.Name, vhostLimitsPrefix), bytes) {
				return
			}
		}
	}
}

// UserConnectionLimit returns a user's connection limit, or false if there is none.
func (v *View) UserConnectionLimit(user string) (int64, bool) {
	return v.lookUpLimit(UserLimitsSetting(user), maxConnections)
}

// UserChannelLimit returns a user's channel limit, or false if there is none.
func (v *View) UserChannelLimit(user string) (int64, bool) {
	return v.lookUpLimit(UserLimitsSetting(user), maxChannels)
}

func (v *View) lookUpLimit(setting, key string) (int64, bool) {
	s, _ := v.Setting(setting)
	return parseLimit(s, key, math.MaxInt32)
}

// parseLimit returns one limit in the value of a setting, but at most ceiling. A negative limit means none.
func parseLimit(s, key string, ceiling float64) (int64, bool) {
	if !strings.Contains(s, key) { // spares most vhosts the decoding
		return 0, false
	}

	var limits map[string]float64
	if err := json.Unmarshal([]byte(s), &limits); err != nil {
		return 0, false // not expected: the proposer validates the value
	}
	n, ok := limits[key]
	return int64(min(n, ceiling)), ok && n >= 0
}
