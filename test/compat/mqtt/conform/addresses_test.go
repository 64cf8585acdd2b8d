//go:build external

package conform

import (
	"os"
	"strings"
	"testing"
)

func TestAddresses(t *testing.T) {
	addresses := os.Getenv("CONFORM_MQTT")
	if addresses == "" {
		t.Skip("CONFORM_MQTT is not set")
	}
	runCases(t, strings.Split(addresses, ","))
}
