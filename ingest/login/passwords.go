package login

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"fmt"
	"hash/maphash"
	"runtime"
	"sync"

	"golang.org/x/sync/semaphore"
)

// hostQueues is how many queues the addresses of clients are spread over.
const hostQueues = 256

// passwords checks those that come as they are. Hashing one takes the broker milliseconds
// and its sender nothing. So a quarter of the processors hash at most, addresses take turns
// at them, and a password that was right before is recognized without.
type passwords struct {
	rows   Rows
	secret []byte

	hashers *semaphore.Weighted
	queues  [hostQueues]*semaphore.Weighted
	seed    maphash.Seed

	key   []byte // of marks; it never leaves the process
	mu    sync.Mutex
	marks map[string][]byte // by user: of the last right password, and the row that it fitted
}

func newPasswords(rows Rows, secret []byte) *passwords {
	p := &passwords{
		rows: rows, secret: secret, hashers: semaphore.NewWeighted(int64(max(runtime.GOMAXPROCS(0)/4, 1))),
		seed: maphash.MakeSeed(), key: []byte(rand.Text()), marks: map[string][]byte{},
	}
	for i := range p.queues {
		p.queues[i] = semaphore.NewWeighted(1)
	}
	return p
}

// credential returns what a user's row has for a variant, or else a decoy.
func (p *passwords) credential(v variant, user string, row map[string]string) credential {
	decoy := v.decoy(p.secret, user) // in any case, so that both take as long
	if c, ok := v.in(row); ok {
		return c
	}
	return decoy
}

// check returns nil if the password fits one of the user's credentials.
func (p *passwords) check(ctx context.Context, host, user, password string) error {
	row := p.rows.DynamicConfig(userRows, user).Config
	mark := variants[0].mac(p.key, fmt.Sprint(row, "\x00", password))
	if p.recognizes(user, mark) {
		return nil
	}
	for _, turn := range []*semaphore.Weighted{p.queues[maphash.String(p.seed, host)%hostQueues], p.hashers} {
		if err := turn.Acquire(ctx, 1); err != nil {
			return err
		}
		defer turn.Release(1)
	}
	if p.recognizes(user, mark) {
		return nil // one of the client's other connections was first
	}
	for _, v := range variants {
		stored := p.credential(v, user, row)
		if given, err := v.ofPassword(password, stored.KeyFactors); err == nil && hmac.Equal(given.StoredKey, stored.StoredKey) {
			p.remember(user, mark)
			return nil
		}
	}
	return errCredentials
}

func (p *passwords) recognizes(user string, mark []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return hmac.Equal(p.marks[user], mark)
}

func (p *passwords) remember(user string, mark []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.marks) >= maxUsers {
		clear(p.marks) // users have come and gone
	}
	p.marks[user] = mark
}
