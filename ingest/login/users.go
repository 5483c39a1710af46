package login

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/xdg-go/scram"

	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/sleep"
)

// The kinds of rows; doc.go draws them.
const (
	userRows       metadata.ConfigKind = "scram"
	firstAdminRows metadata.ConfigKind = "first-admin"
)

const (
	// maxUsers, and the lengths of a name and a salt, bound what each broker and each cut
	// holds of users.
	maxUsers     = 50_000
	maxNameBytes = 512
	maxSaltBytes = 256
	// viewLag is the pause before a row is read again that another broker has just changed.
	viewLag = 20 * time.Millisecond
)

// Rows are the dynamic configs of the cluster, as this broker's view has them.
type Rows interface {
	// DynamicConfig is empty, with revision 0, if there is no such row.
	DynamicConfig(kind metadata.ConfigKind, name string) metadata.DynamicConfig
	DynamicConfigs(kind metadata.ConfigKind) []metadata.DynamicConfig
	// ConfigVersion rises with each change of any.
	ConfigVersion() int64
	// AlterConfig replaces one unless it is no longer of that revision (metadata.ErrFenced),
	// and returns once the view has the change.
	AlterConfig(ctx context.Context, c metadata.DynamicConfig) error
}

// users changes and lists the rows of users.
type users struct{ Rows }

// APIs are the API keys about users (KIP-554).
func APIs(rows Rows) []wire.API {
	return []wire.API{describeUserScramCredentialsAPI(users{rows}), alterUserScramCredentialsAPI(users{rows})}
}

// update changes one row, again while others get in between, until ctx ends.
func (u users) update(ctx context.Context, kind metadata.ConfigKind, name string, change func(map[string]string) error) error {
	for {
		row := u.DynamicConfig(kind, name)
		now := map[string]string{}
		maps.Copy(now, row.Config)
		if err := change(now); err != nil || maps.Equal(now, row.Config) {
			return err
		}
		row.Config = now
		if err := u.AlterConfig(ctx, row); !errors.Is(err, metadata.ErrFenced) {
			return err
		}
		if !sleep.For(ctx, viewLag) {
			return ctx.Err()
		}
	}
}

// EnsureFirstAdmin makes a user of that name once in a cluster's life, and tells whether it
// was now. From then on password is not called: a changed password stays changed, a deleted
// user deleted, and the password's file may go. Brokers may do it at the same time.
func EnsureFirstAdmin(ctx context.Context, rows Rows, name string, password func() (string, error)) (made bool, err error) {
	u := users{rows}
	if u.DynamicConfig(firstAdminRows, name).Revision != 0 {
		return false, nil
	}
	err = u.update(ctx, userRows, name, func(row map[string]string) error {
		if made = len(row) == 0; !made {
			return nil
		}
		secret, err := password()
		if err != nil {
			return err
		}
		for _, v := range variants {
			c, err := v.ofPassword(secret, scram.KeyFactors{Salt: newSalt(), Iters: MinIterations})
			if err != nil {
				return err
			}
			row[v.name] = encodeCredential(c)
		}
		return nil
	})
	if err == nil {
		err = u.update(ctx, firstAdminRows, name, func(row map[string]string) error { row["made"] = "true"; return nil })
	}
	if err != nil {
		return false, fmt.Errorf("the first administrator, %s: %w", name, err)
	}
	return made, nil
}
