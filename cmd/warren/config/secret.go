package config

import (
	"fmt"
	"slices"
	"strings"

	"warren/node/settings"
)

// applyCookie uses the Erlang cookie as the cluster secret if no other is set. It reads the variables of
// RabbitMQ's and Bitnami's images; as in those images, -setcookie overrides them.
func applyCookie(c *settings.Config, getenv func(string) string) error {
	if len(c.Secret) > 0 {
		return nil
	}
	for _, name := range []string{"RABBITMQ_ERL_COOKIE", "RABBITMQ_ERLANG_COOKIE"} {
		if v := getenv(name); v != "" {
			c.Secret = []byte(v)
		}
		if path := getenv(name + "_FILE"); path != "" {
			secret, err := settings.ReadSecret(path)
			if err != nil {
				return fmt.Errorf("environment variable %s_FILE: %w", name, err)
			}
			c.Secret = []byte(secret)
		}
	}
	args := strings.Fields(getenv("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"))
	if i := slices.Index(args, "-setcookie"); i >= 0 && i+1 < len(args) {
		c.Secret = []byte(strings.Trim(args[i+1], `'"`))
	}
	c.SecretIsCookie = len(c.Secret) > 0
	return nil
}

// SecretFromEnvironment returns the cluster secret that a node would take from the variables, or nil.
func SecretFromEnvironment(getenv func(string) string) ([]byte, error) {
	c := settings.Config{}
	c.Secret = []byte(getenv("WARREN_SECRET"))
	path := getenv("WARREN_SECRET_FILE")
	if len(c.Secret) == 0 && path != "" {
		secret, err := settings.ReadSecret(path)
		return []byte(secret), err
	}
	err := applyCookie(&c, getenv)
	return c.Secret, err
}
