package config

import (
	"fmt"
	"slices"
	"strings"

	"warren/internal/textfile"
	"warren/node"
)

// secretFileBytesMax bounds what is read of a secret file.
const secretFileBytesMax = 64 << 10

func setSecret(c *node.Config, v string) error {
	c.Secret = []byte(v)
	return nil
}

// setPreviousSecret takes a secret, or none for nodes that have no secret.
func setPreviousSecret(c *node.Config, v string) error {
	if c.PreviousSecret, c.PreviouslyNone = []byte(v), v == "none"; c.PreviouslyNone {
		c.PreviousSecret = nil
	}
	return nil
}

// fromFile makes a setting that takes a secret take the file that has it.
func fromFile(set func(*node.Config, string) error) func(*node.Config, string) error {
	return func(c *node.Config, path string) error {
		b, err := textfile.Read(path, secretFileBytesMax)
		if err != nil {
			return err
		}
		secret := strings.TrimSpace(string(b))
		if secret == "" {
			return fmt.Errorf("%s holds no secret", path)
		}
		return set(c, secret)
	}
}

// applyCookie makes the Erlang cookie the secret of a node that has no other one. The variables are those of
// RabbitMQ's image and of Bitnami's; -setcookie wins over them, as it does there.
func applyCookie(c *node.Config, getenv func(string) string) error {
	if len(c.Secret) > 0 {
		return nil
	}
	for _, name := range []string{"RABBITMQ_ERL_COOKIE", "RABBITMQ_ERLANG_COOKIE"} {
		if v := getenv(name); v != "" {
			c.Secret = []byte(v)
		}
		if path := getenv(name + "_FILE"); path != "" {
			if err := fromFile(setSecret)(c, path); err != nil {
				return fmt.Errorf("environment variable %s_FILE: %w", name, err)
			}
		}
	}
	args := strings.Fields(getenv("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"))
	if at := slices.Index(args, "-setcookie"); at >= 0 && at+1 < len(args) {
		c.Secret = []byte(strings.Trim(args[at+1], `'"`))
	}
	c.SecretIsCookie = len(c.Secret) > 0
	return nil
}
