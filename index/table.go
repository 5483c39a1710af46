package index

import (
	"container/list"
	"sync"
	"time"
)

// tableIdle is how long a table keeps a value that nobody uses.
const tableIdle = time.Minute

// table keeps the state of readers between their calls. Nobody tells it that a reader has left, so it drops
// what is idle, and the least recently used when its weights exceed a bound.
type table[K comparable, V any] struct {
	max int

	mu     sync.Mutex
	by     map[K]*list.Element
	lru    list.List // of *tableEntry, newest first
	weight int
}

type tableEntry[K comparable, V any] struct {
	key    K
	value  V
	weight int
	used   time.Time
}

func newTable[K comparable, V any](max int) *table[K, V] {
	return &table[K, V]{max: max, by: map[K]*list.Element{}}
}

// get returns a key's value, and leaves it in the table.
func (t *table[K, V]) get(key K) (value V, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if e := t.by[key]; e != nil {
		return e.Value.(*tableEntry[K, V]).value, true
	}
	return value, false
}

// take removes a key's value, which is then the caller's alone.
func (t *table[K, V]) take(key K) (value V, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.remove(key)
}

// put sets a key's value. It stays even if it is heavier than the bound.
func (t *table[K, V]) put(key K, value V, weight int) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()

	t.remove(key)
	for t.lru.Len() > 0 {
		oldest := t.lru.Back().Value.(*tableEntry[K, V])
		if t.weight+weight <= t.max && now.Sub(oldest.used) < tableIdle {
			break
		}
		t.remove(oldest.key)
	}

	t.by[key] = t.lru.PushFront(&tableEntry[K, V]{key: key, value: value, weight: weight, used: now})
	t.weight += weight
}

func (t *table[K, V]) remove(key K) (value V, found bool) {
	e := t.by[key]
	if e == nil {
		return value, false
	}

	entry := t.lru.Remove(e).(*tableEntry[K, V])
	delete(t.by, key)
	t.weight -= entry.weight
	return entry.value, true
}
