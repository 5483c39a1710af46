package login

import (
	"context"
	"errors"
	"time"
)

// keysRetry is the least time between two readings that a look at the broker's health causes.
const keysRetry = 5 * time.Second

var errKeysAway = errors.New("the issuer of OAuth tokens does not give its keys (JWKS); the broker's log says why")

// ReloadKeys returns an error if the broker has keys for tokens, and cannot read them again.
func (l *Logins) ReloadKeys(ctx context.Context) error {
	if !l.TakesTokens() || l.o.Tokens.keys.isEmpty() {
		return nil
	}
	keys := l.o.Tokens.keys

	// A reading that is under way counts, so that the caller waits for one deadline only.
	asked := time.Now()
	keys.reading.Lock()
	defer keys.reading.Unlock()
	if keys.tried.Before(asked) {
		keys.reload(ctx)
	}

	if keys.unavailable.Load() {
		return errKeysAway
	}
	return nil
}

// KeysError returns an error while the broker refuses all tokens for a lack of keys. It does not wait.
func (l *Logins) KeysError() error {
	if l == nil || !l.TakesTokens() {
		return nil
	}
	keys := l.o.Tokens.keys
	if !keys.isEmpty() || !keys.unavailable.Load() {
		return nil
	}

	// Else the error would outlast the outage until the next login.
	if keys.reading.TryLock() {
		go func() { // It ends within keysWait.
			defer keys.reading.Unlock()
			if time.Since(keys.tried) >= keysRetry {
				keys.reload(context.Background())
			}
		}()
	}
	return errKeysAway
}

func (s *keySet) isEmpty() bool { return len(*s.keys.Load()) == 0 }
