package login

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// keysRetry is the least time between two readings that a look at the broker's health causes.
const keysRetry = 5 * time.Second

var errNoKeys = errors.New("the issuer of OAuth tokens has given no usable keys (JWKS)")

// ReloadKeys reads the issuer's keys as a broker would after a restart. Those in use stay as they are.
func (l *Logins) ReloadKeys(ctx context.Context) error {
	if !l.TakesTokens() {
		return nil
	}
	inUse := l.o.Tokens.keys

	keys, err := openKeySet(ctx, inUse.from.String(), inUse.authorities, inUse.keep, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}

	// A broker without keys has none to lose.
	if inUse.isEmpty() {
		return nil
	}
	if err := keys.load(ctx); err != nil {
		return fmt.Errorf("%w: %w", errNoKeys, err)
	}
	if keys.isEmpty() {
		return errNoKeys
	}
	return nil
}

// KeysError returns an error if the broker has asked for the issuer's keys, and has none. It does not wait.
func (l *Logins) KeysError() error {
	if l == nil || !l.TakesTokens() {
		return nil
	}
	keys := l.o.Tokens.keys
	if !keys.asked.Load() || !keys.isEmpty() {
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
	return errNoKeys
}

func (s *keySet) isEmpty() bool { return len(*s.keys.Load()) == 0 }
