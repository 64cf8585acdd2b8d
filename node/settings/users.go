package settings

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"warren/internal/typed"
	"warren/management/api"
	"warren/management/definitions"
)

// Permissions are regular expressions over the names of queues and exchanges.
type Permissions struct{ Configure, Write, Read string }

func (r *Reader) userRows(c *Config) []Row {
	loopbackUser := func(name, text string) error {
		// RabbitMQ reads any other word as false. A misspelled true must not admit guest from any host.
		if _, err := typed.Bool(text); err != nil && text != "" {
			r.addAdvice(fmt.Sprintf("loopback_users.%s = %s has no effect: write true to restrict that user to this machine, or false to allow any host", name, text))
			return nil
		}
		return c.SetLoopbackUser(UnescapeDots(name), text)
	}
	return []Row{
		{Key: "default_user", Env: "RABBITMQ_DEFAULT_USER WARREN_DEFAULT_USER", Value: text(&c.DefaultUser), Effect: UntilBootstrap, Default: "guest", Example: "admin",
			Text: "The name of the default user, which is created with a new cluster."},
		{Key: "default_pass", Env: "RABBITMQ_DEFAULT_PASS WARREN_DEFAULT_PASS", Value: text(&c.DefaultPass).secret(), Effect: UntilBootstrap, Default: "guest", Example: "s3cret",
			Text: "The password of the default user."},
		{Key: "default_vhost", Env: "RABBITMQ_DEFAULT_VHOST WARREN_DEFAULT_VHOST", Value: text(&c.DefaultVHost), Effect: UntilBootstrap, Default: "/", Example: "main",
			Text: "The name of the default vhost, which is created with a new cluster."},
		{Key: "default_user_tags.TAG", Value: r.userTagsValue(&c.DefaultUserTags), Effect: UntilBootstrap, Unset: "only `administrator`", Example: "true",
			Text: "`true` gives the default user this tag. The first such line replaces the default."},
		{Key: "default_permissions.configure", Value: text(&c.DefaultPermissions.Configure), Effect: UntilBootstrap, Default: ".*", Example: "^app-",
			Text: "The default user's configure permission in the default vhost."},
		{Key: "default_permissions.write", Value: text(&c.DefaultPermissions.Write), Effect: UntilBootstrap, Default: ".*", Example: "^app-",
			Text: "The default user's write permission in the default vhost."},
		{Key: "default_permissions.read", Value: text(&c.DefaultPermissions.Read), Effect: UntilBootstrap, Default: ".*", Example: "^app-",
			Text: "The default user's read permission in the default vhost."},
		{Key: "password_hashing_module", Value: parsedValue(&c.Passwords.Algorithm, definitions.ParseAlgorithm), Effect: OnReload, Default: "rabbit_password_hashing_sha256", Example: "rabbit_password_hashing_sha512",
			Text: "The hash function for new passwords; existing hashes do not change. The alternatives are `rabbit_password_hashing_sha512`, `rabbit_password_hashing_md5` and the deliberately slow `rabbit_password_hashing_pbkdf2_sha256`."},
		{Key: "credential_validator.validation_backend", Value: text(&c.Passwords.Validator), Effect: OnReload, Default: "rabbit_credential_validator_accept_everything", Example: "rabbit_credential_validator_min_password_length",
			Text: "The rule for new passwords. The alternatives are `rabbit_credential_validator_min_password_length` and `rabbit_credential_validator_password_regexp`. Passwords that are given as a hash are not checked."},
		{Key: "credential_validator.min_length", Value: integer(&c.Passwords.BytesMin, 16), Effect: OnReload, Default: "5", Example: "12",
			Text: "The minimum password length in bytes, for `rabbit_credential_validator_min_password_length`."},
		{Key: "credential_validator.regexp", Value: text(&c.Passwords.Regexp), Effect: OnReload, Example: "^.{12,}$",
			Text: "The regular expression that passwords must match, for `rabbit_credential_validator_password_regexp`."},
		{Key: "loopback_users", Env: "WARREN_LOOPBACK_USERS", Value: parsedValue(&c.LoopbackUsers, withKeywords("none", nil, parseUserNames)).printAs(cmp.Or(strings.Join(c.LoopbackUsers, ","), "none")), Effect: OnReload, Default: "guest", Example: "guest,monitor",
			Text: "The users who may log in only from the node's own machine, separated by commas, or `none`."},
		{Key: "loopback_users.NAME", Value: namedSetter(&c.LoopbackUsers, loopbackUser), Effect: OnReload, Unset: "`true` for `guest`", Example: "true",
			Text: "Adds one user to `loopback_users`, or removes the user with `false`. Any other word changes nothing, and causes a warning. `loopback_users.guest = false`, which the container image sets, lets `guest` log in from any host."},
	}
}

// userTagsValue returns the value for the default user's tags. Setting the first tag discards the default ones.
func (r *Reader) userTagsValue(p *[]string) value {
	v := namedSetter(p, func(tag, text string) error {
		if !r.defaultTagsReplaced {
			r.defaultTagsReplaced, *p = true, nil
		}
		return setMember(p, tag, text)
	})
	for _, tag := range *p {
		v = v.withLine(tag, "true")
	}
	return v
}

// userNamePattern matches the names that a list of users may have. Other punctuation is most likely a typo.
var userNamePattern = regexp.MustCompile(`^[\pL\pN._@+$\\-]+$`)

func parseUserNames(v string) ([]string, error) {
	users := api.ParseList(v)
	isInvalid := func(u string) bool { return u == "true" || u == "false" || !userNamePattern.MatchString(u) }
	if len(users) == 0 || slices.ContainsFunc(users, isInvalid) { // otherwise a typo would lift the restriction on guest
		return nil, fmt.Errorf("%q must be none or a comma-separated list of user names; to add one user, write loopback_users.NAME = true", v)
	}
	return users, nil
}

// SetLoopbackUser adds a user to LoopbackUsers if text parses as true, and removes the user otherwise.
func (c *Config) SetLoopbackUser(name, text string) error {
	if strings.IndexAny(name, `"'`) == 0 {
		return fmt.Errorf("write the name %s without quotes", name)
	}
	return setMember(&c.LoopbackUsers, name, text)
}
