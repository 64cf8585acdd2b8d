package config

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"warren/node/settings"
)

// Load builds a node's Config from the defaults, the files, the environment and the flags, in increasing
// order of precedence.
//
// Releases without MQTT accept any MQTT keys, and a file that starts such a release must start this one. So an
// error in those keys turns MQTT off instead of stopping the node, and no restriction among them is skipped. If a
// flag or a variable asks for MQTT, the error is returned.
func Load(flags *pflag.FlagSet, getenv func(string) string) (settings.Config, error) {
	cfg, err := load(flags, getenv, false)
	if err == nil {
		return cfg, nil
	}
	reduced, reducedErr := load(flags, getenv, true)
	if reducedErr != nil || reduced.ServesMQTT() {
		return cfg, err
	}
	reduced.Advice = append(reduced.Advice, fmt.Sprintf("MQTT is off until its configuration is corrected: %v", err))
	return reduced, nil
}

func isMQTTKey(key string) bool {
	return strings.HasPrefix(key, "mqtt.") || strings.HasPrefix(key, "web_mqtt.")
}
