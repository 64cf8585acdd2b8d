package oauth

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"warren/internal/textfile"
)

const (
	// requestTimeout is how long a provider may take to answer.
	requestTimeout = 4 * time.Second
	// refreshIntervalMin is how often a provider is asked for its keys at most, whatever tokens come.
	refreshIntervalMin = 5 * time.Second
	// keysAgeMax is how old keys get before a login has them fetched again, without waiting:
	// the provider may have withdrawn one.
	keysAgeMax = time.Hour

	keysMax         = 128
	keyFileBytesMax = 64 << 10
)

// keyCache are those that a provider signs with. What it was last seen to have counts until it says
// otherwise. Any goroutine may use it.
type keyCache struct {
	provider *Provider
	fetcher  *fetcher
	log      *slog.Logger

	mu          sync.Mutex
	keys        []jose.JSONWebKey // guarded by mu; never changed in place
	fetchedAt   time.Time         // of known; guarded by mu
	issuer      string            // as the provider calls itself, if it has told; guarded by mu
	lastAttempt time.Time         // guarded by mu
	refreshing  chan struct{}     // closed when the provider has answered, or has not; nil when nobody asks; guarded by mu
	lastErr     error             // of the last answer; guarded by mu
}

// errUnknownKey says that a provider does not have a key.
var errUnknownKey = errors.New("the provider has no such key")

// find returns the keys of a name, or all without one. If there is none, or if those are wanted
// that the provider has now, it is asked again, unless it was just now.
func (k *keyCache) find(ctx context.Context, name string, refresh bool) ([]jose.JSONWebKey, error) {
	k.mu.Lock()
	found := keysWithID(k.keys, name)
	useCached := len(found) > 0 && !refresh
	if useCached && time.Since(k.fetchedAt) < keysAgeMax {
		k.mu.Unlock()
		return found, nil
	}
	done := k.startRefreshLocked(ctx)
	k.mu.Unlock()
	if useCached {
		return found, nil
	}
	select {
	case <-done:
	case <-ctx.Done():
		return nil, fmt.Errorf("fetch the signing keys of %s: %w", k.provider.displayName(), ctx.Err())
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if found = keysWithID(k.keys, name); len(found) > 0 {
		return found, nil
	}
	if k.lastErr != nil {
		return nil, k.lastErr
	}
	return nil, errUnknownKey
}

// startRefreshLocked has the provider asked, if nobody does and it was not just now. The caller holds mu, and may
// wait for what it returns.
func (k *keyCache) startRefreshLocked(ctx context.Context) <-chan struct{} {
	if k.refreshing != nil {
		return k.refreshing
	}
	done := make(chan struct{})
	if time.Since(k.lastAttempt) < refreshIntervalMin {
		close(done)
		return done
	}
	k.lastAttempt, k.refreshing = time.Now(), done
	// Others may wait for the answer too when this login is over. It ends by its timeout.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	go func() {
		defer cancel()
		fetched, err := k.load(ctx)
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.lastErr = err; err == nil {
			k.keys, k.fetchedAt = fetched, time.Now()
		} else {
			k.log.Warn("failed to fetch the token signing keys; the previous keys remain in use", "keys", len(k.keys), "err", err)
		}
		k.refreshing = nil
		close(done)
	}()
	return done
}

// keysWithID are the keys of a name, or all without one.
func keysWithID(all []jose.JSONWebKey, name string) []jose.JSONWebKey {
	if name == "" {
		return all
	}
	var found []jose.JSONWebKey
	for _, key := range all {
		if key.KeyID == name {
			found = append(found, key)
		}
	}
	return found
}

// load reads the keys in files, and those that the provider publishes.
func (k *keyCache) load(ctx context.Context) ([]jose.JSONWebKey, error) {
	all, err := k.provider.readKeyFiles()
	if err != nil {
		return nil, err
	}
	address := k.provider.KeysURI
	if address == "" && k.provider.Issuer != "" {
		d, err := k.fetcher.discover(ctx, k.provider)
		if err != nil {
			return nil, err
		}
		k.mu.Lock()
		k.issuer = d.Issuer
		k.mu.Unlock()
		if address = d.KeysURI; address == "" {
			return nil, fmt.Errorf("%s has no jwks_uri", k.provider.discoveryURL())
		}
	}
	if address == "" {
		return all, nil
	}
	var published struct{ Keys []json.RawMessage }
	if err := k.fetcher.getJSON(ctx, address, &published); err != nil {
		return nil, err
	}
	for _, raw := range published.Keys[:min(len(published.Keys), keysMax)] {
		var key jose.JSONWebKey
		// There may be keys of other kinds, and such as nobody may know who checks signatures.
		if key.UnmarshalJSON(raw) == nil && key.IsPublic() && key.Use != "enc" {
			all = append(all, key)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no public key for verifying signatures", address)
	}
	return all, nil
}

// readKeyFiles reads the keys in files.
func (p *Provider) readKeyFiles() (all []jose.JSONWebKey, err error) {
	for name, file := range p.KeyFiles {
		b, err := textfile.Read(file, keyFileBytesMax)
		if err != nil {
			return nil, fmt.Errorf("read %w", err)
		}
		key, err := parseKey(b)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, jose.JSONWebKey{Key: key, KeyID: name})
	}
	return all, nil
}

// parseKey takes a public key, or a certificate for one.
func parseKey(b []byte) (any, error) {
	block, _ := pem.Decode(b)
	if block == nil {
		return nil, errors.New("no PEM-encoded public key found")
	}
	switch block.Type {
	case "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return c.PublicKey, nil
	}
	return nil, fmt.Errorf("found a %s instead of a public key", block.Type)
}

// algorithms are those that a provider's tokens may be signed with.
func (p *Provider) algorithms() []jose.SignatureAlgorithm {
	if len(p.Algorithms) == 0 {
		return supportedAlgorithms()
	}
	var all []jose.SignatureAlgorithm
	for _, name := range p.Algorithms {
		all = append(all, jose.SignatureAlgorithm(name))
	}
	return all
}

// supportedAlgorithms are those with a private and a public key. Whoever can check others can also forge
// them.
func supportedAlgorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	}
}

// KnowsAlgorithm reports whether tokens can be signed with an algorithm.
func KnowsAlgorithm(name string) bool {
	return slices.Contains(supportedAlgorithms(), jose.SignatureAlgorithm(name))
}
