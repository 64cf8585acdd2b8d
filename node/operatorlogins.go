package node

import (
	"context"
	"crypto/x509"
	"slices"

	"warren/auth/oauth"
	"warren/management/api"
	"warren/mq"
	"warren/node/preload"
	"warren/node/settings"
)

// operatorLogins authenticates the users of the HTTP port.
type operatorLogins struct {
	Backends *loginBackends
	Config   func() *settings.Config
	Starting func() bool // true until the node serves clients or stops

	HasMetadataLeader func() bool
}

// Login verifies a user name and password.
//
// A message move outlives its HTTP request, and must check that its user is still authorized. If the metadata
// cannot answer that, as for an external user, Login sets Relogin on the returned user, which repeats the
// login. Other protocols do not retain the password.
func (o *operatorLogins) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	// Refuse logins while the definitions are being imported, because a user may exist without its topic
	// permissions, or an exchange without its bindings. The exception is a node without a metadata leader:
	// the import cannot proceed then, and operators must be able to log in to find out why.
	if o.Importing() && o.HasMetadataLeader() {
		return mq.User{}, mq.Errorf(mq.InternalError, preload.NotLoaded)
	}
	user, err := o.Backends.Login(ctx, c)
	if err == nil && (user.Rights != nil || user.Hash == "") {
		user.Relogin = func(ctx context.Context) (mq.User, error) { return o.Backends.Login(ctx, c) }
	}
	return user, err
}

// Importing reports whether the node has yet to load its definitions, or to reach the primary that has them.
func (o *operatorLogins) Importing() bool {
	c := o.Config()
	return o.Starting() && (c.LoadDefinitions != "" || c.Standby.Follow != "")
}

// LoopbackUsers returns the users that may log in only from this machine.
func (o *operatorLogins) LoopbackUsers() []string { return o.Config().LoopbackUsers }

// OwnUsers reports whether the cluster's internal user database both authenticates and authorizes users.
func (o *operatorLogins) OwnUsers() bool { return o.Backends.config.UsesOwnUsers() }

// SignIn returns the identity provider for single sign-on, or nil.
func (o *operatorLogins) SignIn() api.SignIn {
	if b, ok := o.Backends.byName[settings.AuthOAuth].(*oauth.Backend); ok && b.SignIn() != nil {
		return b.SignIn()
	}
	return nil
}

// LoginByCertificate logs in the user that a certificate names, if EXTERNAL is enabled.
func (o *operatorLogins) LoginByCertificate(ctx context.Context, cert *x509.Certificate, c mq.Credentials) (mq.User, error) {
	c.Mechanism = "EXTERNAL"
	config := o.Config()
	if !slices.Contains(config.Mechanisms, c.Mechanism) {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "auth_mechanisms does not include EXTERNAL")
	}
	var err error
	if c.User, err = config.Certificates.UserName(cert); err != nil {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "%s", err)
	}
	return o.Login(ctx, c)
}
