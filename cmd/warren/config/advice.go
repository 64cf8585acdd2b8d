package config

import (
	"fmt"

	"warren/management/definitions"
	"warren/node/settings"
)

// warnIgnoredNodeName warns if RABBITMQ_NODE_NAME, a variable of Bitnami's image, differs from the node's name.
// The variable has no effect.
func (r *configReader) warnIgnoredNodeName() {
	if name := r.imageVariable("RABBITMQ_NODE_NAME"); name != "" && name != r.cfg.Name {
		r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("RABBITMQ_NODE_NAME has no effect: the node is named %s; set WARREN_NAME to change that", r.cfg.Name))
	}
}

// warnIgnoredOAuth warns if the web UI offers an OAuth login, but no backend accepts OAuth tokens.
func warnIgnoredOAuth(c *settings.Config) {
	if c.OAuth.SignIn.Enabled && !c.UsesBackend(settings.AuthOAuth) {
		c.Advice = append(c.Advice, "management.oauth_enabled has no effect until auth_backends includes oauth2")
	}
}

// warnIgnoredValidatorOptions warns if options are set for a password validator that is not selected.
func warnIgnoredValidatorOptions(c, defaults *settings.Config) {
	warn := func(key, validator string) {
		c.Advice = append(c.Advice, "credential_validator."+key+" has no effect without credential_validator.validation_backend = "+validator)
	}
	if p := &c.Passwords; p.Validator != definitions.MinLength && p.BytesMin != defaults.Passwords.BytesMin {
		warn("min_length", definitions.MinLength)
	}
	if p := &c.Passwords; p.Validator != definitions.MatchRegexp && p.Regexp != "" {
		warn("regexp", definitions.MatchRegexp)
	}
}
