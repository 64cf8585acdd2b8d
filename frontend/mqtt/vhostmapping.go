package mqtt

import (
	"bytes"
	"encoding/json"
	"sync"

	"warren/frontend/mqtt/wire"
)

// vhostMapping is a global parameter that maps names to virtual hosts. It may have an entry for each of many
// devices, so it is parsed only when it changes. It is safe for concurrent use.
type vhostMapping struct {
	parameter string

	mu      sync.Mutex // guards the fields below
	encoded []byte
	vhosts  map[string]string
	invalid bool
}

// lookup returns the virtual host for a name, or "". If the parameter is invalid, it fails: the default virtual host
// could be one that the client must not use.
func (m *vhostMapping) lookup(config *Config, name string) (string, error) {
	encoded := config.GlobalParameter(m.parameter)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !bytes.Equal(encoded, m.encoded) {
		m.encoded, m.vhosts = encoded, nil
		m.invalid = len(encoded) > 0 && json.Unmarshal(encoded, &m.vhosts) != nil
	}
	if m.invalid {
		return "", wire.Errorf(wire.ServerUnavailable, "the global parameter %s must be a JSON object whose values are virtual hosts", m.parameter)
	}
	return m.vhosts[name], nil
}
