package port

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
)

// secretKey holds the keys derived from one secret. Nil means no secret.
type secretKey struct {
	gossip cipher.AEAD // prefixes each ciphertext with a random nonce
	name   string      // the TLS server name, by which a node with two keys selects its certificate
	creds  *credentials
}

func newKey(secret []byte, id string) (*secretKey, error) {
	creds, err := newCredentials(secret, id)
	if err != nil {
		return nil, err
	}
	name, nameErr := deriveKey(secret, "server name")
	gossip, gossipErr := deriveKey(secret, "gossip key")
	block, blockErr := aes.NewCipher(gossip)
	if err := errors.Join(nameErr, gossipErr, blockErr); err != nil {
		return nil, fmt.Errorf("derive keys: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, fmt.Errorf("derive keys: %w", err)
	}
	return &secretKey{gossip: aead, name: hex.EncodeToString(name[:8]) + ".warren", creds: creds}, nil
}

// keyring holds a node's keys, and records which one each peer uses.
type keyring struct {
	secretKeys []*secretKey // the current one first

	mu    sync.Mutex
	peers map[string]peerKey // by node id
}

// peerKey is the key to use with a peer.
type peerKey struct {
	key       *secretKey
	confirmed bool // a handshake has succeeded with it; otherwise it is the next one to try
}

func newKeyring(secrets [][]byte, id string) (*keyring, error) {
	r := &keyring{peers: map[string]peerKey{}}
	for _, secret := range secrets {
		if len(secret) == 0 {
			continue
		}
		key, err := newKey(secret, id)
		if err != nil {
			return nil, err
		}
		r.secretKeys = append(r.secretKeys, key)
	}
	return r, nil
}

// byServerName returns the key that a TLS client requests. A client with an unknown secret gets the oldest key,
// and then rejects the certificate.
func (r *keyring) byServerName(name string) *secretKey {
	for _, key := range r.secretKeys {
		if key.name == name {
			return key
		}
	}
	return r.secretKeys[len(r.secretKeys)-1]
}

func (r *keyring) setPeerKey(id string, key peerKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.peers) >= peersMax {
		clear(r.peers)
	}
	r.peers[id] = key
}

func (r *keyring) getPeerKey(id string) (peerKey, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key, ok := r.peers[id]
	return key, ok
}

// usableKeys returns the keys to try with a peer, in order. There is at least one.
func (p *Port) usableKeys() []*secretKey {
	if len(p.keys.secretKeys) == 0 || p.gate.AllowsPlain() {
		return append(slices.Clone(p.keys.secretKeys), nil)
	}
	return p.keys.secretKeys
}

// keyFor returns the key that a peer used last, or else the current one.
func (p *Port) keyFor(id string) *secretKey {
	usable := p.usableKeys()
	if peer, ok := p.keys.getPeerKey(id); ok && slices.Contains(usable, peer.key) {
		return peer.key
	}
	return usable[0]
}

// UsesCurrentSecret reports whether the last handshake with a peer used the current secret.
func (p *Port) UsesCurrentSecret(id string) bool {
	peer, _ := p.keys.getPeerKey(id)
	return peer.confirmed && peer.key != nil && peer.key == p.keys.secretKeys[0]
}

// HasCurrentSecret reports whether a connection of the port was authenticated with the current secret.
func (p *Port) HasCurrentSecret(c net.Conn) bool {
	k, ok := c.(*trackedConn)
	return ok && k.key != nil && k.key == p.keys.secretKeys[0]
}

// GossipKeys returns the gossip keys of all of this node's secrets.
func (p *Port) GossipKeys() (keys []cipher.AEAD) {
	for _, key := range p.keys.secretKeys {
		keys = append(keys, key.gossip)
	}
	return keys
}

// GossipKeyFor returns the key for gossip packets to a node; nil if they are not encrypted.
func (p *Port) GossipKeyFor(id string) cipher.AEAD {
	if key := p.keyFor(id); key != nil {
		return key.gossip
	}
	return nil
}

// GossipKeyOf returns the key for gossip on a connection of the port; nil if it has no secret.
func (p *Port) GossipKeyOf(c net.Conn) cipher.AEAD {
	if k, ok := c.(*trackedConn); ok && k.key != nil {
		return k.key.gossip
	}
	return nil
}

// isSecretMismatch reports whether a handshake failed because the two nodes used different secrets.
func isSecretMismatch(err error) bool {
	return errors.Is(err, ErrOtherSecret) || errors.Is(err, errWantsSecret) || errors.Is(err, ErrNoSecret)
}
