package config

import (
	"fmt"

	"warren/management/definitions"
	"warren/node"
	"warren/node/settings"
)

// adviseNodeName reports that Bitnami's variable does not name the node.
func (r *configReader) adviseNodeName() {
	if name := r.getenv("RABBITMQ_NODE_NAME"); name != "" && name != r.cfg.Name {
		r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("RABBITMQ_NODE_NAME has no effect: the node is named %s; set WARREN_NAME to change that", r.cfg.Name))
	}
}

// adviseOAuth warns of a login button whose tokens no backend accepts.
func adviseOAuth(c *node.Config) {
	if c.OAuth.SignIn.Enabled && !c.UsesBackend(settings.AuthOAuth) {
		c.Advice = append(c.Advice, "management.oauth_enabled has no effect until auth_backends includes oauth2")
	}
}

// advisePasswords warns of the options of a validator that is not selected.
func advisePasswords(c, defaults *node.Config) {
	advise := func(key, validator string) {
		c.Advice = append(c.Advice, "credential_validator."+key+" has no effect without credential_validator.validation_backend = "+validator)
	}
	if p := &c.Passwords; p.Validator != definitions.MinLength && p.BytesMin != defaults.Passwords.BytesMin {
		advise("min_length", definitions.MinLength)
	}
	if p := &c.Passwords; p.Validator != definitions.MatchRegexp && p.Regexp != "" {
		advise("regexp", definitions.MatchRegexp)
	}
}
