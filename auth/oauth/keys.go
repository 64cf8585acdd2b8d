package oauth

import (
	"context"
	"encoding/json"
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
	// requestTimeout limits a request to a provider.
	requestTimeout = 4 * time.Second
	// refreshIntervalMin is the minimum time between two fetches of a provider's keys, even if tokens with
	// unknown keys keep arriving.
	refreshIntervalMin = 5 * time.Second
	// keysAgeMax is the age at which a login refreshes the keys in the background, because the provider may
	// have revoked one.
	keysAgeMax = time.Hour

	keysMax         = 128
	keyFileBytesMax = 64 << 10
)

// keyCache holds a provider's signing keys. They remain in use until a refresh succeeds. It is safe for
// concurrent use.
type keyCache struct {
	provider *Provider
	fetcher  *fetcher
	log      *slog.Logger

	mu          sync.Mutex
	keys        []jose.JSONWebKey // guarded by mu; never changed in place
	unusable    map[string]error  // why published keys are not among them, by ID; guarded by mu
	fetchedAt   time.Time         // when keys were fetched; guarded by mu
	issuer      string            // from the discovery document, once fetched; guarded by mu
	lastAttempt time.Time         // guarded by mu
	refreshDone chan struct{}     // closed when the running refresh ends; nil if there is none; guarded by mu
	lastErr     error             // the error of the last refresh; guarded by mu
}

// errUnknownKey means that a provider has no key with the requested ID.
var errUnknownKey = errors.New("the provider has no such key")

// findKeys returns the keys with the given ID, or all keys if keyID is empty. If there are none, or if
// refresh is set, it first fetches the keys again, subject to refreshIntervalMin.
func (k *keyCache) findKeys(ctx context.Context, keyID string, refresh bool) ([]jose.JSONWebKey, error) {
	k.mu.Lock()
	found := keysWithID(k.keys, keyID)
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
	if found = keysWithID(k.keys, keyID); len(found) > 0 {
		return found, nil
	}
	if k.lastErr != nil {
		return nil, k.lastErr
	}
	return nil, errUnknownKey
}

// startRefreshLocked starts fetching the keys, unless a fetch is running or started recently. It returns a
// channel that is closed when no fetch is running. The caller holds mu.
func (k *keyCache) startRefreshLocked(ctx context.Context) <-chan struct{} {
	if k.refreshDone != nil {
		return k.refreshDone
	}
	done := make(chan struct{})
	if time.Since(k.lastAttempt) < refreshIntervalMin {
		close(done)
		return done
	}
	k.lastAttempt, k.refreshDone = time.Now(), done
	// Other logins may wait for the result, so the fetch is not cancelled with this login. It has its own
	// timeout.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	go func() {
		defer cancel()
		keys, err := k.loadKeys(ctx)
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.lastErr = err; err == nil {
			k.keys, k.fetchedAt = keys, time.Now()
		} else {
			k.log.Warn("failed to fetch the token signing keys; the previous keys remain in use", "keys", len(k.keys), "err", err)
		}
		k.refreshDone = nil
		close(done)
	}()
	return done
}

// keysWithID returns the keys with the given ID, or all keys if keyID is empty.
func keysWithID(keys []jose.JSONWebKey, keyID string) []jose.JSONWebKey {
	if keyID == "" {
		return keys
	}
	var found []jose.JSONWebKey
	for _, key := range keys {
		if key.KeyID == keyID {
			found = append(found, key)
		}
	}
	return found
}

// loadKeys reads the key files and fetches the keys that the provider publishes.
func (k *keyCache) loadKeys(ctx context.Context) ([]jose.JSONWebKey, error) {
	keys, err := k.provider.readKeyFiles()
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
		return keys, nil
	}
	var keySet struct{ Keys []json.RawMessage }
	if err := k.fetcher.getJSON(ctx, address, &keySet); err != nil {
		return nil, err
	}
	keys = append(keys, k.usableKeys(keySet.Keys)...)
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s has no public key for verifying signatures", address)
	}
	return keys, nil
}

// usableKeys returns the published keys that can verify signatures. It logs each unusable one once, with the reason.
func (k *keyCache) usableKeys(published []json.RawMessage) (keys []jose.JSONWebKey) {
	unusable := map[string]error{}
	for _, raw := range published[:min(len(published), keysMax)] {
		switch key, err := parsePublishedKey(raw); {
		case err != nil:
			unusable[key.KeyID] = err
		case key.Use != "enc":
			keys = append(keys, key)
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for id, err := range unusable {
		if k.unusable[id] == nil {
			k.log.Warn("a token signing key is unusable", "provider", k.provider.displayName(), "kid", id, "err", err)
		}
	}
	k.unusable = unusable
	return keys
}

// unknownKeyError returns the reason why no token with that key ID can be verified.
func (k *keyCache) unknownKeyError(keyID string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.unusable[keyID]; err != nil {
		return fmt.Errorf("the token is signed with the key %q of %s, which is unusable: %w", keyID, k.provider.displayName(), err)
	}
	return fmt.Errorf("the token is signed with the key %q, which %s does not have", keyID, k.provider.displayName())
}

func (p *Provider) readKeyFiles() (keys []jose.JSONWebKey, err error) {
	for name, file := range p.KeyFiles {
		b, err := textfile.Read(file, keyFileBytesMax)
		if err != nil {
			return nil, fmt.Errorf("read %w", err)
		}
		key, err := parseKey([]byte(textfile.Text(b)))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		keys = append(keys, jose.JSONWebKey{Key: key, KeyID: name})
	}
	return keys, nil
}

// algorithms returns the signature algorithms that are allowed for the provider's tokens.
func (p *Provider) algorithms() []jose.SignatureAlgorithm {
	if len(p.Algorithms) == 0 {
		return supportedAlgorithms()
	}
	var algorithms []jose.SignatureAlgorithm
	for _, name := range p.Algorithms {
		algorithms = append(algorithms, jose.SignatureAlgorithm(name))
	}
	return algorithms
}

// supportedAlgorithms returns the asymmetric algorithms. With a symmetric one, any verifier could also forge
// tokens.
func supportedAlgorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	}
}

// SupportsAlgorithm reports whether name is a supported signature algorithm.
func SupportsAlgorithm(name string) bool {
	return slices.Contains(supportedAlgorithms(), jose.SignatureAlgorithm(name))
}
