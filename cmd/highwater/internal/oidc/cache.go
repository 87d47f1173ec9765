package oidc

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
)

// cacheBytes limits the memory of the cache. It holds about 5,000 Kubernetes tokens.
const cacheBytes = 8 << 20

// verifiedToken is an identity token whose signature is valid, with the set of keys that has verified it.
type verifiedToken struct {
	text   string
	claims jwt.Claims
	keys   *keySet
}

// size estimates the token's memory, in bytes.
func (t *verifiedToken) size() int { return len(t.text)*5/4 + 300 }

// cache holds verified identity tokens, so that later requests with the same token skip the signature check.
//
// Tokens are looked up by a 64-bit hash with a secret seed, and their texts are compared only if the hashes match. The
// time of a lookup therefore reveals nothing about the tokens of other clients.
type cache struct {
	seed maphash.Seed

	mu     sync.RWMutex
	tokens map[uint64]*verifiedToken
	bytes  int
}

func newCache() cache { return cache{seed: maphash.MakeSeed(), tokens: map[uint64]*verifiedToken{}} }

func (c *cache) get(text string) *verifiedToken {
	hash := maphash.String(c.seed, text)
	c.mu.RLock()
	t := c.tokens[hash]
	c.mu.RUnlock()
	if t == nil || t.text != text {
		return nil
	}
	return t
}

// put adds a token. A full cache drops the expired tokens, and then arbitrary ones until an eighth is free.
func (c *cache) put(t *verifiedToken, now time.Time) {
	hash := maphash.String(c.seed, t.text)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(hash)
	if c.bytes+t.size() > cacheBytes {
		for other, old := range c.tokens {
			if old.claims.Expiry.Time().Before(now) {
				c.remove(other)
			}
		}
		for other := range c.tokens {
			if c.bytes <= cacheBytes*7/8 {
				break
			}
			c.remove(other)
		}
	}
	c.tokens[hash] = t
	c.bytes += t.size()
}

func (c *cache) remove(hash uint64) {
	if t := c.tokens[hash]; t != nil {
		c.bytes -= t.size()
		delete(c.tokens, hash)
	}
}
