package metadata

import (
	"context"
	"fmt"
)

// PutConfigs writes configs, whose texts are UTF-8, whatever their rows hold;
// an empty one removes its row. Each is named once. They go in order, TxnOpsMax at a time: it
// returns how many are known to be written, and the store's revision after them.
func PutConfigs(ctx context.Context, s Store, configs []DynamicConfig) (written int, revision int64, err error) {
	for written < len(configs) {
		t, bytes := Txn{}, 0
		for _, c := range configs[written:min(written+TxnOpsMax, len(configs))] {
			w := Write{Key: configKey(c.Kind, c.Name), Delete: len(c.Config) == 0}
			if !w.Delete {
				w.Value = encodeConfig(&c)
			}
			if bytes += len(w.Value); bytes > TxnBytesMax && len(t.Writes) > 0 {
				break
			}
			t.Writes = append(t.Writes, w)
		}
		at, err := s.Commit(ctx, t)
		if err != nil {
			return written, revision, fmt.Errorf("configs of kind %s: %w", configs[written].Kind, err)
		}
		written, revision = written+len(t.Writes), at
	}
	return written, revision, nil
}

// ListConfigs reads the configs of a kind from the store, not from a view.
func ListConfigs(ctx context.Context, s Store, kind ConfigKind) ([]*DynamicConfig, error) {
	l, err := s.List(ctx, prefixConfigs+string(kind)+"/")
	if err != nil {
		return nil, fmt.Errorf("configs of kind %s: %w", kind, err)
	}
	out := make([]*DynamicConfig, len(l.Rows))
	for i, r := range l.Rows {
		if out[i], err = decodeConfig(r); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// FollowConfigs calls fn with each config of a kind: those that are there, and then, for the
// view's life, each that is written (perhaps unchanged) or, with its last content, removed.
// Who waits for a revision finds that done. fn runs under the view's lock: it is short, and
// does not call the view.
func (v *View) FollowConfigs(kind ConfigKind, fn func(c *DynamicConfig, there bool)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	one := configFollowers{{kind, fn}}
	for _, c := range v.configs {
		one.tell(c, true)
	}
	v.followers = append(v.followers, one...)
}

type configFollowers []struct {
	kind ConfigKind
	fn   func(*DynamicConfig, bool)
}

func (all configFollowers) tell(c *DynamicConfig, there bool) {
	for _, f := range all {
		if f.kind == c.Kind {
			f.fn(c, there)
		}
	}
}
