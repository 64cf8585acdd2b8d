package api

import "context"

// SignIn authenticates operators through an external identity provider. It is safe for concurrent use, and
// its methods may block until their context ends.
type SignIn interface {
	// Passwords reports whether password login is also enabled.
	Passwords() bool
	// Begin returns the URL of the provider's login page, which redirects the browser to redirectURI with the
	// state and an authorization code. verifier is the PKCE code verifier, and must also be passed to Finish.
	Begin(ctx context.Context, redirectURI, state, verifier string) (address string, err error)
	// Finish exchanges the code for an access token and, if available, a refresh token.
	Finish(ctx context.Context, redirectURI, code, verifier string) (token, refreshToken string, err error)
	// Renew exchanges a refresh token for a new access token and the next refresh token.
	Renew(ctx context.Context, refreshToken string) (token, nextRefreshToken string, err error)
}
